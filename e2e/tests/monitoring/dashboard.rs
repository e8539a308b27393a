//! Evaluates every query of the dashboard, and draws its panels as SVG.

use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::monitoring::NAME;
use crate::monitoring::objects::{list, text};
use crate::monitoring::prometheus::Prometheus;

/// The pixels of one column and one row of Grafana's grid, which has 24 columns.
const COLUMN: f64 = 48.0;
const ROW: f64 = 25.0;
/// Colours that colour-blind readers can distinguish.
const COLOURS: [&str; 4] = ["#0072b2", "#d55e00", "#009e73", "#cc79a7"];

struct Line {
    legend: String,
    /// The points of the line: the time, scaled from 0 to 1, and the value.
    points: Vec<(f64, f64)>,
}

/// Draws the dashboard as SVG. Fails if a query has no values.
pub fn draw(dashboard: &Value, prometheus: &Prometheus, namespace: &str) -> Result<String> {
    let resolve = |query: &str| {
        query.replace("$namespace", namespace).replace("$ensemble", NAME).replace("$__rate_interval", "10s")
    };
    for variable in
        list(&dashboard["templating"]["list"]).iter().filter(|variable| variable["type"] == "query")
    {
        let arguments = text(&variable["query"]).trim_start_matches("label_values(").trim_end_matches(')');
        let (series, label) = arguments.rsplit_once(", ").context("a variable has no label")?;
        let values =
            prometheus.get(&format!("label/{label}/values"), &[format!("match[]={}", resolve(series))])?;
        ensure!(values[0] == resolve(&format!("${}", text(&variable["name"]))), "{variable}: {values}");
    }
    let end_s = UNIX_EPOCH.elapsed()?.as_secs();
    let (mut svg, mut bottom) = (String::new(), 0.0);
    for panel in list(&dashboard["panels"]) {
        let mut lines = Vec::new();
        for target in list(&panel["targets"]) {
            let found = prometheus.history(&resolve(text(&target["expr"])), end_s)?;
            let before = lines.len();
            lines.extend(found.iter().filter_map(|series| line(target, series, prometheus.started_s, end_s)));
            ensure!(lines.len() > before, "{} has no values for {target}", panel["title"]);
        }
        let place = |key: &str, pixels: f64| panel["gridPos"][key].as_f64().unwrap_or_default() * pixels;
        let (x, y) = (place("x", COLUMN) + 4.0, place("y", ROW) + 4.0);
        let (width, height) = (place("w", COLUMN) - 8.0, place("h", ROW) - 8.0);
        let unit = text(&panel["fieldConfig"]["defaults"]["unit"]);
        let content = match text(&panel["type"]) {
            "stat" => stat(panel, &lines, unit).unwrap_or_default(),
            _ => graph(&lines, unit, (width, height), end_s - prometheus.started_s),
        };
        svg += &format!(
            "<g transform='translate({x} {y})'>\n<rect width='{width}' height='{height}' rx='4' fill='white' stroke='#d0d7de'/>\n\
             <text x='10' y='19' font-size='12' font-weight='bold'>{}</text>\n{content}</g>\n",
            text(&panel["title"])
        );
        bottom = f64::max(bottom, y + height + 4.0);
    }
    Ok(format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{0}' height='{bottom}' viewBox='0 0 {0} {bottom}' \
         font-family='sans-serif' font-size='10'>\n<rect width='100%' height='100%' fill='#f6f8fa'/>\n{svg}</svg>\n",
        24.0 * COLUMN
    ))
}

fn line(target: &Value, series: &Value, start_s: u64, end_s: u64) -> Option<Line> {
    let legend = text(&target["legendFormat"]);
    let legend = series["metric"][legend.trim_matches(['{', '}'])].as_str().unwrap_or(legend).to_owned();
    let points = list(&series["values"]).iter().filter_map(|point| {
        let value = text(&point[1]).parse().ok().filter(|value: &f64| value.is_finite())?;
        Some(((point[0].as_f64()? - start_s as f64) / (end_s - start_s) as f64, value))
    });
    Some(Line { legend, points: points.collect() }).filter(|line| !line.points.is_empty())
}

/// Draws the newest value, or the name of its series.
fn stat(panel: &Value, lines: &[Line], unit: &str) -> Option<String> {
    let ends = lines.iter().filter_map(|line| Some((*line.points.last()?, &line.legend)));
    let ((_, value), legend) = ends.max_by(|((a, _), _), ((b, _), _)| a.total_cmp(b))?;
    let shown = if panel["options"]["textMode"] == "name" { legend.clone() } else { amount(value, unit) };
    Some(format!("<text x='10' y='52' font-size='24' fill='{}'>{shown}</text>\n", COLOURS[0]))
}

fn graph(lines: &[Line], unit: &str, (width, height): (f64, f64), seconds: u64) -> String {
    let (left, right, top, bottom) = (62.0, width - 12.0, 34.0, height - 36.0);
    let highest = lines.iter().flat_map(|line| &line.points).map(|(_, value)| *value).fold(1e-9, f64::max);
    let y = |value: f64| bottom - (bottom - top) * value / highest;
    let label = |x: f64, y: f64, text: &str| {
        format!("<text x='{x}' y='{y:.0}' text-anchor='end' fill='#57606a'>{text}</text>\n")
    };
    let mut svg = label(right, bottom + 12.0, &format!("{seconds} s"));
    for value in [0.0, highest / 2.0, highest] {
        svg += &format!("<path d='M{left} {:.0}H{right}' stroke='#e6e9ec'/>\n", y(value));
        svg += &label(left - 5.0, y(value) + 3.0, &amount(value, unit));
    }
    let mut legend = String::new();
    for (line, colour) in lines.iter().zip(COLOURS.iter().cycle()) {
        let point =
            |(time, value): &(f64, f64)| format!("{:.0},{:.0} ", left + (right - left) * time, y(*value));
        let points: String = line.points.iter().map(point).collect();
        svg += &format!("<polyline points='{points}' fill='none' stroke='{colour}' stroke-width='1.5'/>\n");
        legend += &format!("<tspan dx='10' fill='{colour}'>■ {}</tspan>", line.legend);
    }
    svg + &format!("<text y='{}'>{legend}</text>\n", height - 9.0)
}

/// Formats a value in one of Grafana's units.
fn amount(value: f64, unit: &str) -> String {
    let (value, unit) = match unit {
        "s" if value < 1.0 => (value * 1e3, " ms"),
        "s" if value > 86_400.0 => (value / 86_400.0, " days"),
        "s" => (value, " s"),
        "bytes" => (value / f64::from(1 << 20), " MiB"),
        "percentunit" => (value * 100.0, " %"),
        "reqps" | "ops" => (value, "/s"),
        _ => (value, ""),
    };
    format!("{}{unit}", if value < 10.0 { (value * 10.0).round() / 10.0 } else { value.round() })
}
