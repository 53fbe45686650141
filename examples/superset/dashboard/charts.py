"""What the dashboard shows: three datasets, the charts with their places, and the filters. Only data, no calls.

A chart has two descriptions in Superset: `params`, from which the page makes its queries, and `query_context`, the same
queries for reports and for whoever asks over REST. Both come from one `Chart` here.
"""

from dataclasses import dataclass, field
from typing import Any

from .data import FLIGHTS, WEATHER

DAYS = "nyc_days"
TIME = {FLIGHTS: "departure", WEATHER: "hour", DAYS: "departure"}
TITLE = "New York's flights and their weather"
SLUG = "lipno-flights"

Json = dict[str, Any]


def days_sql(schema: str, day: str) -> str:
    """Both topics, joined by airport and hour, and summed by day. Sums and counts, because means cannot be added up."""
    return f"""\
SELECT {day} AS departure, f.airport,
  sum(f.delay_minutes) AS delay_minutes, count(f.delay_minutes) AS departed,
  count(*) FILTER (WHERE w.rain_inches > 0) AS in_rain, count(w.rain_inches) AS with_weather
FROM {schema}.{FLIGHTS} f
LEFT JOIN {schema}.{WEATHER} w ON w.airport = f.airport AND w.hour = date_trunc('hour', f.departure)
GROUP BY 1, 2
"""


def metric(label: str, sql: str) -> Json:
    return {
        "expressionType": "SQL",
        "sqlExpression": sql,
        "label": label,
        "hasCustomLabel": True,
        "optionName": f"metric_{label}",
    }


def column(label: str, sql: str) -> Json:
    return {"expressionType": "SQL", "sqlExpression": sql, "label": label}


def in_time(dataset: str) -> Json:
    """The filter that the dashboard's time range replaces."""
    subject = TIME[dataset]
    return {
        "clause": "WHERE",
        "expressionType": "SIMPLE",
        "operator": "TEMPORAL_RANGE",
        "subject": subject,
        "comparator": "No filter",
    }


DELAY = metric("Mean delay, minutes", "avg(delay_minutes)")
IN_RAIN = metric("Flights that left in rain or snow", "sum(in_rain)::FLOAT8 / nullif(sum(with_weather), 0)")
DAILY_DELAY = metric(DELAY["label"], "sum(delay_minutes) / nullif(sum(departed), 0)")
COLORS = {DELAY["label"]: "#E04355", IN_RAIN["label"]: "#8FD3E4"}


def query(dataset: str, metrics: list[Json], columns: list[Any], limit: int = 10_000, **more: Any) -> Json:
    in_time = {"col": TIME[dataset], "op": "TEMPORAL_RANGE", "val": "No filter"}
    return {"filters": [in_time], "columns": columns, "metrics": metrics, "row_limit": limit, "extras": {}, **more}


@dataclass(frozen=True)
class Chart:
    name: str
    dataset: str
    kind: str
    # Of 12 columns; and in units of 8 pixels.
    width: int
    height: int
    params: Json
    queries: list[Json]
    filters: list[Json] = field(default_factory=list)

    def body(self, dataset: int) -> Json:
        """What POST /api/v1/chart/ takes, without the dashboard."""
        params = {
            **self.params,
            "datasource": f"{dataset}__table",
            "viz_type": self.kind,
            "adhoc_filters": [in_time(self.dataset), *self.filters],
        }
        context = {
            "datasource": {"id": dataset, "type": "table"},
            "queries": self.queries,
            "form_data": params,
            "result_format": "json",
            "result_type": "full",
            "force": False,
        }
        return {
            "slice_name": self.name,
            "viz_type": self.kind,
            "datasource_id": dataset,
            "datasource_type": "table",
            "params": params,
            "query_context": context,
        }


def number(name: str, dataset: str, sql: str, form: str, below: str) -> Chart:
    shown = metric(name, sql)
    sizes = {"header_font_size": 0.6, "subheader_font_size": 0.2}
    params = {"metric": shown, "y_axis_format": form, "subheader": below, **sizes}
    return Chart(name, dataset, "big_number_total", 3, 17, params, [query(dataset, [shown], [], 1)])


def days(name: str) -> Chart:
    """Both topics in one chart: rain as bars, delays as a line."""
    day = {"timeGrain": "P1D", "columnType": "BASE_AXIS", **column("departure", "departure")}
    params: Json = {
        "x_axis": "departure",
        "time_grain_sqla": "P1D",
        "metrics": [IN_RAIN],
        "seriesType": "bar",
        "yAxisIndex": 1,
        "y_axis_format_secondary": ".0%",
        "metrics_b": [DAILY_DELAY],
        "seriesTypeB": "line",
        "yAxisIndexB": 0,
        "y_axis_format": ",.0f",
        "adhoc_filters_b": [in_time(DAYS)],
        "groupby": [],
        "groupby_b": [],
        "truncate_metric": True,
        "truncate_metric_b": True,
        "show_legend": True,
        "legendType": "scroll",
        "legendOrientation": "top",
        "rich_tooltip": True,
        "tooltipTimeFormat": "%a %d %b",
        "x_axis_time_format": "%d %b",
    }
    queries = [query(DAYS, [shown], [day]) for shown in (IN_RAIN, DAILY_DELAY)]
    return Chart(name, DAYS, "mixed_timeseries", 12, 36, params, queries)


def hours(name: str) -> Chart:
    hour = column("Hour", "extract(hour FROM departure)::INT")
    # A day of the week in which the first was a Monday: sorted as a time, shown by its name.
    weekday = column("Weekday", "TIMESTAMP '2024-01-01' + (extract(isodow FROM departure)::INT - 1) * INTERVAL '1 day'")
    params: Json = {
        "x_axis": hour,
        "groupby": weekday,
        "metric": DELAY,
        "sort_x_axis": "alpha_asc",
        "sort_y_axis": "alpha_desc",
        "x_axis_time_format": "%a",
        "linear_color_scheme": "schemeYlOrRd",
        "normalize_across": "heatmap",
        "y_axis_format": ",.0f",
        "show_legend": True,
        "xscale_interval": -1,
        "yscale_interval": -1,
        "left_margin": "auto",
        "bottom_margin": "auto",
        "value_bounds": [None, None],
    }
    return Chart(name, FLIGHTS, "heatmap_v2", 6, 40, params, [query(FLIGHTS, [DELAY], [hour, weekday])])


def airlines(name: str) -> Chart:
    late = metric("Late", "avg((delay_minutes > 30)::INT)")
    # A handful of flights says nothing of an airline.
    enough = "count(*) >= 100"
    params: Json = {
        "x_axis": "airline",
        "metrics": [late],
        "groupby": [],
        "orientation": "horizontal",
        "x_axis_sort": late["label"],
        "x_axis_sort_asc": True,
        "y_axis_format": ".0%",
        "show_value": True,
        "show_legend": False,
        "row_limit": 20,
        "truncate_metric": True,
    }
    having = {"clause": "HAVING", "expressionType": "SQL", "sqlExpression": enough}
    queries = [query(FLIGHTS, [late], ["airline"], 20, orderby=[[late, False]], extras={"having": enough})]
    return Chart(name, FLIGHTS, "echarts_timeseries_bar", 6, 40, params, queries, [having])


ROWS = [
    [
        number("Flights", FLIGHTS, "count(*)", ",d", "planned departures"),
        number("Delay", FLIGHTS, "avg(delay_minutes)", ",.1f", "minutes, on average"),
        number("Cancelled", FLIGHTS, "avg(cancelled::INT)", ".1%", "of all flights"),
        number("Rain and snow", WEATHER, "sum(rain_inches) / count(DISTINCT airport)", ",.1f", "inches at an airport"),
    ],
    [days("Delays follow the weather")],
    [hours("Mean delay by weekday and hour, in minutes"), airlines("Flights more than half an hour late, by airline")],
]


def layout(ids: dict[str, int]) -> Json:
    """The dashboard's `positions`: rows of charts."""
    out: Json = {
        "DASHBOARD_VERSION_KEY": "v2",
        "ROOT_ID": {"type": "ROOT", "id": "ROOT_ID", "children": ["GRID_ID"]},
        "GRID_ID": {"type": "GRID", "id": "GRID_ID", "children": [], "parents": ["ROOT_ID"]},
        "HEADER_ID": {"type": "HEADER", "id": "HEADER_ID", "meta": {"text": TITLE}},
    }
    for n, charts in enumerate(ROWS):
        row = f"ROW-{n}"
        out["GRID_ID"]["children"].append(row)
        parents = ["ROOT_ID", "GRID_ID"]
        places = [f"CHART-{ids[c.name]}" for c in charts]
        out[row] = {
            "type": "ROW",
            "id": row,
            "children": places,
            "parents": parents,
            "meta": {"background": "BACKGROUND_TRANSPARENT"},
        }
        for place, c in zip(places, charts, strict=True):
            meta = {"chartId": ids[c.name], "sliceName": c.name, "width": c.width, "height": c.height}
            out[place] = {"type": "CHART", "id": place, "children": [], "parents": [*parents, row], "meta": meta}
    return out


def filters(flights: int) -> list[Json]:
    """The dashboard's filters: a range of time for every chart, and the airport."""
    common = {
        "type": "NATIVE_FILTER",
        "cascadeParentIds": [],
        "scope": {"rootPath": ["ROOT_ID"], "excluded": []},
        "description": "",
    }
    nothing: Json = {"extraFormData": {}, "filterState": {}, "ownState": {}}
    choice = {
        "enableEmptyFilter": False,
        "defaultToFirstItem": False,
        "multiSelect": True,
        "searchAllOptions": False,
        "inverseSelection": False,
    }
    return [
        {
            **common,
            "id": "NATIVE_FILTER-time",
            "name": "Time",
            "filterType": "filter_time",
            "targets": [{}],
            "defaultDataMask": nothing,
            "controlValues": {"enableEmptyFilter": False},
        },
        {
            **common,
            "id": "NATIVE_FILTER-airport",
            "name": "Airport",
            "filterType": "filter_select",
            "targets": [{"datasetId": flights, "column": {"name": "airport"}}],
            "defaultDataMask": nothing,
            "controlValues": choice,
        },
    ]
