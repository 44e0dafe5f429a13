"""The commands that download: `ogive fetch outlines`, `ogive fetch tutorial` and `ogive fetch rhone`."""

from pathlib import Path
from typing import Annotated, Any

import typer
from typer.core import TyperGroup

from .._advice import advise_in
from ._advice import make_vocabulary


class _Downloads(TyperGroup):
    """The commands of `fetch`, which give advice in their own options."""

    def invoke(self, ctx: Any) -> Any:
        """Run a command."""
        with advise_in(make_vocabulary("outlines", {**ctx.parent.command.commands, **self.commands})):
            return super().invoke(ctx)


fetch = typer.Typer(cls=_Downloads, no_args_is_help=True, help="Download glacier outlines, or the files of an example.")


@fetch.command()
def outlines(
    region: Annotated[str, typer.Argument(help="Number or name of a region: 11, alps, alaska, karakoram, patagonia.")],
    version: Annotated[int, typer.Option(help="6 needs no account; 7 needs a NASA Earthdata login.")] = 6,
) -> None:
    """Download a region of the Randolph Glacier Inventory, so that its glaciers are known by name and id."""
    from ..catalog._fetch import fetch_outlines

    typer.echo(f"The outlines are in {fetch_outlines(region, version=version)}")


@fetch.command()
def tutorial(folder: Annotated[Path, typer.Argument(help="Where to put the files.")] = Path()) -> None:
    """Download the files of the tutorial (8 MB): two Landsat images, and a table of velocities."""
    from ..catalog._fetch import fetch_tutorial

    typer.echo(f"yahtse and columbia.csv are in {fetch_tutorial(folder).resolve()}")


@fetch.command()
def rhone(folder: Annotated[Path, typer.Argument(help="Where to put the folder rhone.")] = Path()) -> None:
    """Download the study of Rhone Glacier (54 MB): 26 Sentinel-2 images, outlines, and surveys of stakes."""
    from ..catalog._fetch import fetch_rhone

    typer.echo(f"The images, outlines and stakes are in {fetch_rhone(folder).resolve() / 'rhone'}")
