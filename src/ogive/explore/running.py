"""Step 5, run: the price, the start, the blocks as they fill in, stopping and going on."""

import html
import os
import re
import threading
import time
from contextlib import suppress
from contextvars import copy_context
from pathlib import Path
from typing import Any

import ipywidgets

from .. import run as runs
from .._advice import Advice
from ..core._inputs.urls import strip_secrets
from ..core._runtime.words import format_count
from ..core._storage import status
from ..core._storage.paths import as_path, reading
from ..errors import CancelledError, ParameterError, StoreError
from ..run._steps.memory import explain_run
from ..run.config import FILTERED, INVERTED, MAP, MATCHES, SERIES, VELOCITY
from ..run.result import CHECK, DOUBTS, FAILED_CHECK
from ..run.runfile import dump
from ..store.explain import duration
from ..view.jobs import block_map
from ._estimate import describe_cost
from ._session import MATCHING, Session
from ._widgets import areas
from ._widgets.forms import button, label
from ._widgets.notice import Notice, complaint, show_errors
from ._widgets.page import columns, fill_column, height, line, report_link, set_aria_label
from .scenes import get_chosen_items, prepare_scenes

_REDRAW = 3.0
"""Least time between two pictures of the blocks [s]: drawing takes a core from the run."""
_PLACES: dict[str | None, tuple[str, str]] = {
    None: ("this machine, in one process", "all cores"),
    "local": ("this machine, in several processes", "one for each core"),
    "gateway": ("a cluster of the Dask Gateway", "two"),
}
"""The description of each `cluster` of the run file, and of its default number of workers."""
_STAGES = {
    MATCHES: "matching",
    Path(FILTERED).name: "correcting and filtering",
    VELOCITY: "writing the pairs",
    Path(INVERTED).name: "time series",
    SERIES: "time series",
}


class Running:
    """Say what the run costs, do it, show how far it is. Sets `session.stores`.

    Parameters
    ----------
    session : Session
    client : distributed.Client, optional
        Where to compute; without it the user chooses, and a cluster is started for each run and stopped after it.

    Attributes
    ----------
    thread : threading.Thread or None
        The run that is going on, or was last.
    """

    title = "Run"

    def __init__(self, session: Session, *, client: Any = None) -> None:
        self.session = session
        self.notice = Notice()
        self.client = client
        self.thread: threading.Thread | None = None
        self._stop = threading.Event()
        config = session.config
        self.name = ipywidgets.Text(config.title, continuous_update=False)
        self.folder = ipywidgets.Text(config.output, continuous_update=False)
        places = {config.cluster: (str(config.cluster), ""), **_PLACES}
        self.where = areas.choice([(text, place) for place, (text, _) in places.items()], config.cluster)
        self.threads = ipywidgets.Text("" if config.workers is None else str(config.workers), continuous_update=False)
        self.where.observe(lambda _: setattr(self.threads, "placeholder", places[self.where.value][1]), "value")
        self.threads.placeholder = places[config.cluster][1]
        if client is not None:
            self.where = areas.choice([("your Dask client", config.cluster)], config.cluster)
            self.where.disabled = True
        self.price = ipywidgets.HTML().add_class("ogive-price")
        self.measure = button("Estimate size", "explain", self.explain, icon="calculator")
        self.minutes = button("Estimate time", "calibrate", lambda: self.explain(True), icon="clock-o")
        self.start_button = button("Run", "run", self.start, icon="play")
        self.stop_button = button("Stop", "stop", self.stop, icon="stop")
        self.start_button.button_style = "primary"
        self.stop_button.disabled = True
        self.bar = set_aria_label(ipywidgets.IntProgress(layout={"width": "auto"}), "Blocks done")
        self.told = ipywidgets.HTML().add_class("ogive-progress")
        self.picture = areas.Picture("blocks", height(0), "Map of the blocks that are done")
        self.map = areas.AreaMap("run-map", "auto")
        self.map.follow(session)
        self.file = ipywidgets.HTML(layout={"overflow": "auto"}).add_class("ogive-run-file")
        self.report = button("Open the report", "run-report", self.open_report)
        self.report_link = ipywidgets.HTML()
        self.report.layout.display = "none"
        fields = {"title": self.name, "folder": self.folder, "where": self.where, "workers": self.threads}
        for name, control in fields.items():
            set_aria_label(control, name).add_class(f"ogive-{name}").layout = {"flex": "1 1 0", "width": "auto"}
        left = [
            *(line(label(name, "70px"), control) for name, control in fields.items()),
            ipywidgets.HBox([self.measure, self.minutes]),
            self.price,
            ipywidgets.HBox([self.start_button, self.stop_button]),
            self.bar,
            self.told,
            line(self.report, self.report_link),
            self.file,
        ]
        self.widget = columns(left, [self.notice.widget, self.map, self.picture.widget], (440, 440))
        fill_column(self.widget.children[0], self.file)
        fill_column(self.widget.children[1], self.map, self.picture.widget)
        self._priced: list[Any] = []
        session.observe(self._show_file, "config")
        session.observe(self._mark, ["config", "chosen"])
        for control in fields.values():
            control.observe(self._on_change, "value")
        self._show_file()

    def refresh(self) -> None:
        """Show the area and the present cost of the run when the step is opened."""
        self.map.drop("scene")
        if self.session.scene is not None:
            self.map.put(self.session.scene)
        if self.session.aoi is not None:
            self.map.put_area(self.session.aoi)
        if self.session.pairs is not None and not self._priced:
            self.explain()

    @show_errors
    def _on_change(self, _: Any) -> None:
        self._config()

    def _cost_settings(self) -> list[Any]:
        return self.session.settings(*MATCHING, "cluster", "workers")

    def _mark(self, _: Any = None) -> None:
        """Say whether the price still belongs to the settings."""
        if self._priced and self._priced != self._cost_settings():
            self._priced = []
            self.price.value = '<p class="ogive-outdated">The estimate is outdated. Press Estimate size.</p>'

    @show_errors
    def explain(self, calibrate: bool = False) -> None:
        """Say what the run costs; with minutes, compute one block."""
        self.notice.news("Computing one block …" if calibrate else "Estimating …")
        config = self._config()
        cost = explain_run(config, prepare_scenes(self.session)[1], self.client, calibrate=calibrate)
        parts = describe_cost(cost)
        self.price.value = "<ul>" + "".join(f"<li>{html.escape(part)}</li>" for part in parts) + "</ul>"
        self._priced = self._cost_settings()
        self.notice.clear()

    @show_errors
    def start(self) -> None:
        """Begin, or go on with what is there."""
        if self.thread is not None and self.thread.is_alive():
            raise ParameterError("run", rule="has already started", fix="press “Stop” first")
        get_chosen_items(self.session)
        config = self._config()
        self._stop.clear()
        self._busy(True)
        self.session.mark("running", "open", "Running. Keep this page open.")
        self.notice.news("Checking the scenes …")
        # In the context of the click, so that `options.using` holds for the run too.
        work = (self._work, config)
        self.thread = threading.Thread(target=copy_context().run, args=work, daemon=True)
        self.thread.start()

    @show_errors
    def stop(self) -> None:
        """Stop after the blocks that are being computed; the same button goes on later."""
        self._stop.set()
        self.notice.news("Stopping after the blocks that are being computed …")

    @show_errors
    def open_report(self) -> None:
        """Show the report of the last run in a new tab."""
        with reading(as_path(self.session.results) / "report.html") as path:
            self.report_link.value = report_link(path)

    def _work(self, config: runs.RunConfig) -> None:
        progress = _Progress(self)
        try:
            result = runs.run(
                config, client=self.client, progress=False, kernel=self.session.kernel, watch=progress.count_block
            )
        except CancelledError as stopped:
            self.notice.news(str(stopped))
            self.session.mark("running", "open", "Stopped. Press Run to resume.")
        except Exception as error:  # in a thread nobody else would say it
            self.notice.error(complaint(error, "run"))
            self.session.mark("running", "open", "The run has failed: see the message above.")
        else:
            mean = result.velocity.parent / MAP
            stores = {"matches": result.matches, "velocity": result.velocity, "mean": mean, "series": result.series}
            self.session.stores = {
                **self.session.stores,
                **{name: str(path) for name, path in stores.items() if path is not None},
            }
            self.session.results = config.output
            self.session.mark_result()
            warnings = ("Warning", *DOUBTS, FAILED_CHECK)
            remarks = ["Warning: " + result.notes[key] for key in warnings if key in result.notes]
            remarks += [result.notes["Stable ground"]] if "Stable ground" not in result.tables else []
            remarks += [f"Sunlight: {result.notes['Sunlight']}"] if "Sunlight" in result.notes else []
            remarks += [result.notes["Time series"]] if result.series is None and config.invert is not None else []
            remarks += [result.notes[CHECK]] if CHECK in result.notes else []
            self.notice.news(Advice("Done.", *(" " + remark for remark in remarks)))
            self.report.layout.display = ""
        finally:
            # The store is gone if all its blocks have failed, or if it has replaced that of an earlier run.
            with suppress(StoreError):
                progress.draw()
            self._busy(False)

    def _config(self) -> runs.RunConfig:
        text = self.threads.value.strip()
        if text and not text.isdigit():
            raise ParameterError("workers", rule="must be a whole number, or empty", value=text)
        folder = as_path(os.path.expandvars(self.folder.value.strip())).resolve()
        if isinstance(folder, Path) and not folder.parent.is_dir():
            raise ParameterError(
                "folder", rule="its parent folder must exist", value=str(folder.parent), fix="type another “folder”"
            )
        workers = int(text) if text else None
        self.session.configure(title=self.name.value, output=str(folder), cluster=self.where.value, workers=workers)
        config: runs.RunConfig = self.session.config
        return config

    def _show_file(self, _: Any = None) -> None:
        without_comments = re.sub(r"(?m)  # [^#\n]*$", "", dump(self.session.config))
        text = html.escape(strip_secrets(without_comments))
        self.file.value = f"<b>Your settings as a run file</b><pre>{text}</pre>"

    def _busy(self, on: bool) -> None:
        self.start_button.disabled, self.stop_button.disabled = on, not on
        self.start_button.description = "Running" if on else "Run or resume"


class _Progress:
    """Follows the blocks of a run."""

    def __init__(self, step: Running) -> None:
        self.step = step
        self.store = ""
        self.drawn = 0.0
        self.began = 0.0
        self.first = 0
        self.failed = 0

    def count_block(self, store: str, row: dict[str, Any] | None) -> None:
        """Take a block into account; raises where the user wants to stop."""
        count = status(store) if row is None else None
        step = self.step
        if count is not None:
            self.store, self.began, self.first, self.failed = store, time.monotonic(), count["done"], 0
            step.bar.max, step.bar.value = count["blocks"], count["done"]
            step.notice.clear()
        else:
            step.bar.value += 1
            self.failed += row is not None and row["status"] != "done"
        step.told.value = self._words()
        if time.monotonic() - self.drawn >= _REDRAW:
            self.draw()
        if step._stop.is_set():
            raise CancelledError(
                "run",
                rule="is stopped",
                value=f"{step.bar.value - self.failed} of {format_count(step.bar.max, 'block')} done",
                fix="press “Run” to resume",
            )

    def draw(self) -> None:
        """Draw the blocks."""
        if self.store:
            self.step.picture.show(block_map(self.store))
            self.step.map.layout.display = "none"
            self.drawn = time.monotonic()

    def _words(self) -> str:
        bar = self.step.bar
        took = time.monotonic() - self.began
        now = bar.value - self.first
        stage = _STAGES.get(Path(self.store).name, "")
        left = (
            f", about {duration(took / now * (bar.max - bar.value) / 60)} left" if now and bar.value < bar.max else ""
        )
        bad = f" <b class='ogive-error'>{self.failed} failed</b>" if self.failed else ""
        return f"<b>{stage}</b>: {bar.value} of {format_count(bar.max, 'block')}{left}.{bad}"
