"""Step 3, pairs: the rules as controls, the network that they make, and what it costs."""

import html
from typing import Any

import ipywidgets

from ..core._runtime.words import format_count
from ..errors import OgiveError
from ..parameters import parameters
from ..run._defaults.choices import Choices, chooses_pairs
from ..run.config import apply_stored_defaults
from ..scenes.sensors import sensor_of
from ..store.explain import explain
from ..track import radar
from ..track.pairs import PairRules
from ..view import pair_network
from ._estimate import describe_cost
from ._session import MATCHING, Session
from ._widgets import areas
from ._widgets.forms import label
from ._widgets.notice import Notice, show_errors
from ._widgets.page import columns, fill_column, height, line, set_aria_label
from ._widgets.wording import describe
from .scenes import get_chosen_items, prepare_scenes

_MONTHS = ("any", "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec")
_SUMMER = (("summer", "summer"),)
_LONGEST = 1200
"""Days at the end of the slider, unless more are typed."""
_CENTURY = 36525
_ADAPTED = "<br>These pairs are provisional: the run first measures the speed of the ice, then chooses the days."


class Pairs:
    """Choose which scenes are matched with which. Sets `session.pairs` and `config.pairs`.

    Parameters
    ----------
    session : Session
    """

    title = "Pairs"

    def __init__(self, session: Session) -> None:
        self.session = session
        self.notice = Notice()
        self._filling = False
        rules = PairRules(**({} if session.config is None else session.config.pairs))
        days = int(rules.ranges()[0][0]), int(min(rules.ranges()[-1][1], _CENTURY))
        # The slider has one range of whole days; a run file may have several.
        self._given_days = (
            {days: session.config.pairs["days"]} if session.config and "days" in session.config.pairs else {}
        )
        months = [(name, k) for k, name in enumerate(_MONTHS)]
        season: Any = ("summer", 0) if rules.season == "summer" else rules.season or (0, 0)
        self.controls: dict[str, Any] = {
            "days": ipywidgets.IntRangeSlider(value=days, min=0, max=max(_LONGEST, days[1]), readout=False),
            "same_orbit": ipywidgets.Checkbox(rules.same_orbit, indent=False),
            "same_sensor": ipywidgets.Checkbox(rules.same_sensor, indent=False),
            "max_sun_difference": ipywidgets.IntSlider(_or(rules.max_sun_difference, 90), 0, 90),
            "max_cloud": ipywidgets.IntSlider(_or(rules.max_cloud, 100), 0, 100),
            "max_cloud_land": ipywidgets.IntSlider(_or(rules.max_cloud_land, 100), 0, 100),
            "exclude_platforms": ipywidgets.SelectMultiple(
                options=rules.exclude_platforms, value=rules.exclude_platforms, rows=3
            ),
            "season": ipywidgets.HBox(
                [ipywidgets.Dropdown(options=[*months, *more], value=k) for k, more in zip(season, (_SUMMER, ()))]
            ),
            "years_apart": areas.choice([("any", None), *((str(k), k) for k in range(11))], rules.years_apart),
            "max_per_scene": ipywidgets.IntSlider(rules.max_per_scene or 0, 0, 30),
            "reference": areas.choice([(rules.reference or "any", rules.reference)], rules.reference),
        }
        lines = []
        for rule in parameters(PairRules):
            control = self.controls[rule.name]
            (caption, unit, explanation) = describe(rule)
            control.add_class(f"ogive-pairs-{rule.name.replace('_', '-')}").layout.width = "230px"
            for part in control.children if rule.name == "season" else (control,):
                part.continuous_update = False
                part.layout.width = "50%" if rule.name == "season" else "230px"
                part.tooltip = explanation
                part.observe(self.on_change, "value")
            caption += f" ({unit})" if unit not in ("", rule.name) else ""
            lines.append(line(label(caption, "190px", explanation), set_aria_label(control, caption)))
        self.shortest, self.longest = (self._day_field(end) for end in range(2))
        lines.insert(1, line(label("", "190px"), self.shortest, ipywidgets.HTML("to"), self.longest))
        given = bool(self._given_days)
        self.automatic = ipywidgets.Checkbox(not given, description="choose the days automatically", indent=False)
        self.automatic.add_class("ogive-pairs-automatic").observe(self.on_change, "value")
        lines.insert(0, line(self.automatic))
        self.count = ipywidgets.HTML().add_class("ogive-pair-count")
        self.picture = areas.Picture("network", height(0), "The pairs along the time axis")
        self.widget = columns([*lines, self.notice.widget], [self.count, self.picture.widget])
        self.widget.children[0].layout.flex = "0 1 440px"
        fill_column(self.widget.children[1], self.picture.widget)
        self._priced: list[Any] = []
        self._remark = ""
        self._usual_days = PairRules().ranges()[0]
        session.observe(self.scenes_changed, "chosen")
        session.observe(self._outdate, "config")
        for control in (self.controls["days"], self.shortest, self.longest) if self.automatic.value else ():
            control.add_class("ogive-faded")
        self.scenes_changed()

    def _day_field(self, end: int) -> Any:
        """Return one end of the slider as a number: a pixel of the slider is several days."""
        slider = self.controls["days"]
        field = ipywidgets.BoundedIntText(slider.value[end], min=0, max=_CENTURY, layout={"width": "100px"})

        def on_type(_: Any) -> None:
            days = field.value
            (shortest, longest) = slider.value
            slider.max = max(slider.max, days)
            slider.value = (min(shortest, days), days) if end else (days, max(longest, days))

        field.observe(on_type, "value")
        slider.observe(lambda _: setattr(field, "value", slider.value[end]), "value")
        return set_aria_label(field, f"{('shortest', 'longest')[end]} pair in days")

    def rules(self) -> dict[str, Any]:
        """Return the controls' values as `config.pairs`: the fields that are not at their defaults."""
        c = self.controls
        first, last = (part.value for part in c["season"].children)
        rules = {
            "days": self._given_days.get(c["days"].value, [float(k) for k in c["days"].value]),
            "same_orbit": c["same_orbit"].value,
            "same_sensor": c["same_sensor"].value,
            **{name: float(c[name].value) if c[name].value < c[name].max else None for name in _LIMITS},
            "exclude_platforms": list(c["exclude_platforms"].value),
            "season": first if first == "summer" else [first, last] if first and last else None,
            "years_apart": c["years_apart"].value,
            "max_per_scene": c["max_per_scene"].value or None,
            "reference": c["reference"].value,
        }
        defaults = PairRules()
        is_default = {k: getattr(defaults, k) == (tuple(v) if isinstance(v, list) else v) for k, v in rules.items()}
        is_default["days"] = self.automatic.value
        return {k: v for k, v in rules.items() if not is_default[k]}

    @show_errors
    def scenes_changed(self, _: Any = None) -> None:
        """Offer the platforms and scenes that there are, and pair them anew."""
        if not self.session.chosen:
            if self.count.value:
                self._drop("")
                self.session.mark("pairs", "outdated", "No scene is ticked. Go back to step 2.")
            return
        items = get_chosen_items(self.session)
        platforms = sorted({str(item.properties.get("platform", "")) for item in items} - {""})
        excluded, reference = (self.controls[name] for name in ("exclude_platforms", "reference"))
        without = [name for name in excluded.value if name in platforms]
        only = reference.value
        self._filling = True
        excluded.options = platforms
        excluded.value = without
        reference.options = [("any", None), *((item.id, item.id) for item in items)]
        reference.index = 1 + self.session.chosen.index(only) if only in self.session.chosen else 0
        # Days that the user has left alone follow the sensor.
        if self.controls["days"].value == self._usual_days:
            self._usual_days = radar.DAYS if self.session.is_radar else PairRules().ranges()[0]
            self.controls["days"].value = tuple(map(int, self._usual_days))
        self._filling = False
        self._pair()

    @show_errors
    def on_change(self, change: Any = None) -> None:
        """Follow a control; days that the user sets are no longer chosen."""
        if self._filling:
            return
        if change is not None and change["owner"] is self.controls["days"]:
            self._filling = True
            self.automatic.value = False
            self._filling = False
        for control in (self.controls["days"], self.shortest, self.longest):
            (control.add_class if self.automatic.value else control.remove_class)("ogive-faded")
        if self.session.chosen:
            self._pair()

    def _pair(self) -> None:
        self.session.configure(pairs=self.rules())
        items = get_chosen_items(self.session)
        config = apply_stored_defaults(self.session.config).for_sensors(sensor_of(item).name for item in items)
        self._remark = _ADAPTED if chooses_pairs(config) else ""
        try:
            pairs = Choices().pairs(config, items)
        except OgiveError:
            self._drop("<b>No pair</b>")
            self.session.mark("pairs", "open", "These rules leave no pair. Loosen them, or tick more scenes.")
            raise
        self.session.pairs = pairs
        self.count.value = f"<b>{format_count(len(pairs), 'pair')}</b> of {len(items)} scenes"
        self.session.mark("pairs", "done", f"{format_count(len(pairs), 'pair')} of {len(items)} scenes.")
        figure = pair_network(pairs)
        figure.set_size_inches(7.5, 5.4)
        self.picture.show(figure, tight=False)
        # Only now, because the pairs are right even where the cube cannot be opened yet.
        self._price()

    def _drop(self, text: str) -> None:
        self.session.pairs = None
        self.count.value = text
        self.picture.clear()

    def _price(self) -> None:
        cost = "<br>".join(map(html.escape, describe_cost(explain(prepare_scenes(self.session)[1]))))
        self.count.value = f"<b>{format_count(len(self.session.pairs), 'pair')}.</b> {cost}{self._remark}"
        self._priced = self.session.settings(*MATCHING)

    def _outdate(self, _: Any) -> None:
        if self.session.pairs is not None and self._priced != self.session.settings(*MATCHING):
            self.count.value, self._priced = f"<b>{format_count(len(self.session.pairs), 'pair')}</b>", []

    def refresh(self) -> None:
        """Compute the cost again when the step is opened, if another step has changed it."""
        if self.session.pairs is not None and not self._priced:
            show_errors(Pairs._price)(self)


_LIMITS = ("max_sun_difference", "max_cloud", "max_cloud_land")


def _or(given: float | None, other: int) -> int:
    return other if given is None else round(given)
