"""Analyses: sections of a run file that derive further results from the finished velocities.

    prepare_analyses    before the matching: read and check the inputs
    write_masks         after the matching: what the velocity itself depends on, the calving fronts
    write_analyses      after the series: stores, tables and figures; also removes those of earlier settings
    report_analyses     the parts of the report, from what was written

Each lies in the folder of its subject, as `elevation/_run` does. To add one, enter an `AnalysisSection` and a subclass
of `Analysis` in `core/registry.py`, give `RunConfig` a field with that section, and name its files in `PATHS`.
Resuming, `update`, `overwrite`, `explain`, `init` and the report then know it.
"""
