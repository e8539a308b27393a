//! Draws a bar chart as SVG: pairs of bars, one for each server.
//!
//! The values of different workloads differ a thousandfold, so the longer bar of each pair has the
//! full length. Only bars of the same pair can be compared.

use std::fmt::Write as _;

const LABEL_WIDTH: usize = 150;
const BAR_WIDTH: usize = 200;
const VALUE_WIDTH: usize = 70;
const PANEL_WIDTH: usize = LABEL_WIDTH + BAR_WIDTH + VALUE_WIDTH;
const BAR_HEIGHT: usize = 11;
const ROW_HEIGHT: usize = 2 * BAR_HEIGHT + 10;
const HEAD_HEIGHT: usize = 64;
/// The colours of the two servers. They are distinguishable for colour-blind readers, and in print.
const COLOURS: [&str; 2] = ["#b8bec8", "#1f6feb"];

/// The pairs of bars under one heading.
pub struct Panel {
    pub heading: String,
    pub rows: Vec<Row>,
}

pub struct Row {
    pub label: String,
    /// The two values with their texts, unless a server was not measured.
    pub values: [Option<(f64, String)>; 2],
}

/// Draws a chart. `names` are the names of the two servers. No text may contain XML special characters.
pub fn chart(title: &str, names: [&str; 2], panels: &[Panel]) -> String {
    let rows = panels.iter().map(|panel| panel.rows.len()).max().unwrap_or_default();
    let (width, height) = (PANEL_WIDTH * panels.len().max(1) + 20, HEAD_HEIGHT + rows * ROW_HEIGHT + 10);
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" \
         font-family=\"sans-serif\" font-size=\"11\">\n<rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n\
         <text x=\"10\" y=\"20\" font-size=\"14\" font-weight=\"bold\">{title}</text>\n"
    );
    for (at, (name, colour)) in names.iter().zip(COLOURS).enumerate() {
        let x = 10 + at * 110;
        let _ = writeln!(svg, "<rect x=\"{x}\" y=\"28\" width=\"10\" height=\"10\" fill=\"{colour}\"/>");
        let _ = writeln!(svg, "<text x=\"{}\" y=\"37\">{name}</text>", x + 14);
    }
    for (at, panel) in panels.iter().enumerate() {
        let left = 10 + at * PANEL_WIDTH;
        let _ = writeln!(svg, "<text x=\"{left}\" y=\"56\" font-weight=\"bold\">{}</text>", panel.heading);
        for (at, row) in panel.rows.iter().enumerate() {
            draw(&mut svg, row, left, HEAD_HEIGHT + at * ROW_HEIGHT);
        }
    }
    svg + "</svg>\n"
}

fn draw(svg: &mut String, row: &Row, left: usize, top: usize) {
    let _ = writeln!(svg, "<text x=\"{left}\" y=\"{}\">{}</text>", top + BAR_HEIGHT + 4, row.label);
    let longest = row.values.iter().flatten().map(|(value, _)| *value).fold(f64::MIN_POSITIVE, f64::max);
    for (at, (value, colour)) in row.values.iter().zip(COLOURS).enumerate() {
        let Some((value, text)) = value else { continue };
        let (x, y) = (left + LABEL_WIDTH, top + at * BAR_HEIGHT);
        let length = (value / longest * BAR_WIDTH as f64).max(1.0);
        let _ = writeln!(
            svg,
            "<rect x=\"{x}\" y=\"{y}\" width=\"{length:.0}\" height=\"{}\" fill=\"{colour}\"/>\n\
             <text x=\"{:.0}\" y=\"{}\">{text}</text>",
            BAR_HEIGHT - 1,
            x as f64 + length + 4.0,
            y + BAR_HEIGHT - 2,
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longer_bar_of_a_pair_has_the_full_length() {
        let value = |value: f64| Some((value, value.to_string()));
        let row = |label: &str, values| Row { label: label.to_owned(), values };
        let rows = vec![row("a", [value(50.0), value(200.0)]), row("b", [None, value(3.0)])];
        let svg = chart("t", ["x", "y"], &[Panel { heading: "h".to_owned(), rows }]);
        let widths: Vec<_> = svg.lines().filter_map(|line| line.split("width=\"").nth(1)).skip(4).collect();
        let widths: Vec<_> = widths.iter().filter_map(|rest| rest.split('"').next()).collect();
        assert_eq!(widths, ["50", "200", "200"], "{svg}");
    }
}
