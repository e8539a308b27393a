//! Line charts in SVG. The current and the highest value are also text, and lines differ by more than colour.

use maud::{Markup, html};

use crate::history::{History, Points};
use crate::members::{Health, Member};
use crate::text;

/// The shortest time axis, used while the process has few samples.
const SPAN_MIN_S: f64 = 60.0;

pub fn all(history: &History, members: &[Member]) -> Markup {
    // The figures of the ensemble come from this member's copy of the state.
    let is_current = members.iter().any(|member| member.is_own && member.health == Health::InSync);
    let ensemble = if is_current { "ensemble" } else { "may be out of date" };
    let count = |value: f64| text::number(value.round() as u64);
    html! {
        div.charts {
            (chart("Requests per second", "this member", count, &[
                ("reads", history.per_second(|sample| sample.reads)),
                ("writes", history.per_second(|sample| sample.writes)),
            ]))
            (chart("Mean latency", "this member", |ms| format!("{ms:.2} ms"), &[
                ("reads", history.mean_ms(|sample| sample.reads)),
                ("writes", history.mean_ms(|sample| sample.writes)),
            ]))
            (chart("Watches", "this member", count, &[("watches", history.level(|sample| sample.watches as f64))]))
            (chart("Sessions", ensemble, count, &[
                ("all", history.level(|sample| sample.sessions as f64)),
                ("connected here", history.level(|sample| sample.connections as f64)),
            ]))
            (chart("Nodes", ensemble, count, &[
                ("all", history.level(|sample| sample.nodes as f64)),
                ("ephemeral", history.level(|sample| sample.ephemerals as f64)),
            ]))
            (chart("Size", ensemble, |bytes| text::size(bytes as u64), &[
                ("paths and data", history.level(|sample| sample.data_bytes as f64)),
            ]))
        }
    }
}

fn chart(title: &str, scope: &str, show: fn(f64) -> String, lines: &[(&str, Points)]) -> Markup {
    let all = || lines.iter().flat_map(|(_, points)| points);
    let span_s = all().map(|(age_s, _)| *age_s).fold(SPAN_MIN_S, f64::max);
    let peak = all().map(|(_, value)| *value).fold(0.0, f64::max);
    let place = |&(age_s, value): &(f64, f64)| {
        let height = if peak > 0.0 { value / peak } else { 0.0 };
        format!("{:.1},{:.1} ", 600.0 * (1.0 - age_s / span_s), 100.0 * (1.0 - height))
    };
    let lines = || lines.iter().zip(["first", "second"]);
    html! {
        section.card.chart {
            div.heading { h2 { (title) } span.muted { (scope) } }
            ul.legend {
                @for ((name, points), class) in lines() {
                    li class=(class) {
                        strong { (points.last().map_or("–".to_owned(), |(_, value)| show(*value))) } " " (name)
                    }
                }
            }
            svg viewBox="0 0 600 100" preserveAspectRatio="none" aria-hidden="true" {
                path.grid d="M0 0H600M0 50H600M0 100H600" {}
                @for ((_, points), class) in lines() {
                    @if let Some((oldest_s, _)) = points.first() {
                        @let line = points.iter().map(place).collect::<String>();
                        polygon class=(class) points={ (place(&(*oldest_s, 0.0))) (line) "600,100" } {}
                        polyline class=(class) points=(line) {}
                    }
                }
            }
            div.axis { span { "last " (text::duration((span_s * 1e3) as i64)) } span { "peak " (show(peak)) } }
        }
    }
}
