"""The run file in which the explorer keeps the user's choices, so that a reload or a restart brings them back."""

import hashlib
import logging
from pathlib import Path

from ..core._files import write_file
from ..core._inputs.urls import strip_secrets
from ..core._storage.paths import as_path
from ..errors import OgiveError
from ..run._schema.parsing import make_paths_absolute
from ..run.config import RunConfig, load
from ..run.runfile import dump
from ._session import FILES, Session

log = logging.getLogger("ogive")


class SavedChoices:
    """The explorer's own run file. There is one for each way in which the explorer is started.

    Parameters
    ----------
    start : RunConfig
        The settings with which the explorer was started.
    """

    def __init__(self, start: RunConfig) -> None:
        self._start = start
        self._text = _format(start)
        self.path = Path(FILES).resolve() / f"run-{hashlib.sha256(self._text.encode()).hexdigest()[:6]}.yaml"

    def read(self) -> RunConfig | None:
        """Return the saved settings; None if there are none."""
        if not self.path.is_file():
            return None
        config = load(self.path)
        source = self._start.search.source
        if config.search.source == strip_secrets(source):  # its password was not saved
            config = config.model_copy(update={"search": config.search.model_copy(update={"source": source})})
        return config

    def follow(self, session: Session) -> None:
        """Save the session's run file at each change."""
        session.observe(lambda _: self._save(session.make_run_file()), ["config", "regions"])

    def _save(self, config: RunConfig) -> None:
        text = _format(config)
        if text == self._text:
            return
        self._text = text
        try:
            self.path.parent.mkdir(exist_ok=True)
            write_file(self.path, text)
        except (OgiveError, OSError) as error:  # looking at results needs no folder of one's own
            log.warning("the explorer's choices are not saved: %s", error)


def _format(config: RunConfig) -> str:
    """Return the text of a run file that means the same in any folder."""
    content = config.model_dump()
    make_paths_absolute(content)
    content["output"] = str(as_path(config.output).resolve())
    return strip_secrets(dump(RunConfig.model_validate(content)))
