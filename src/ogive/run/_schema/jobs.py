"""The section `jobs` of a run file."""

import re

from pydantic import Field, field_validator

from .sections import Section


class JobsSection(Section):
    """The batch job of each worker. What is empty, and all other settings, come from Dask's `jobqueue.yaml`."""

    cores: int | None = Field(None, ge=1, description="cores of a job")
    memory: str | None = Field(None, description="memory of a job, such as 16GB")
    walltime: str | None = Field(None, description="time limit of a job, such as 01:00:00; it is then replaced")
    queue: str | None = Field(None, description="queue or partition")
    account: str | None = Field(None, description="account or project that pays")
    interface: str | None = Field(None, description="network between the nodes, such as ib0")

    @field_validator("memory", "walltime", "queue", "account", "interface")
    @classmethod
    def _check_word(cls, value: str | None) -> str | None:
        """Refuse what a shell could read as a command: these values go into a script, and a run file holds no code."""
        if value is not None and not re.fullmatch(r"\w[\w.,:@-]*( [kKMGT]i?B)?", value):
            raise ValueError(f"must be one word of letters, digits and . , : @ - _, not {value!r}")
        return value
