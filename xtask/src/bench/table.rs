//! Calculates and formats the cells of Markdown tables.

use std::fmt::Write as _;

/// Formats a table with aligned columns, so that it is also readable in a terminal. The first column contains text.
pub fn aligned(table: &[Vec<String>]) -> String {
    let columns = table.first().map_or(0, Vec::len);
    let width = |column: usize| table.iter().map(|row| row[column].chars().count()).max().unwrap_or(0).max(3);
    let widths: Vec<_> = (0..columns).map(width).collect();
    let mut text = String::new();
    for (at, row) in table.iter().enumerate() {
        for (column, (cell, width)) in row.iter().zip(&widths).enumerate() {
            let _ = match column {
                0 => write!(text, "| {cell:<width$} "),
                _ => write!(text, "| {cell:>width$} "),
            };
        }
        text.push_str("|\n");
        if at == 0 {
            for (column, width) in widths.iter().enumerate() {
                let end = if column == 0 { "-" } else { ":" };
                let _ = write!(text, "| {}{end} ", "-".repeat(width - 1));
            }
            text.push_str("|\n");
        }
    }
    text
}

pub fn shown(value: Option<f64>) -> String {
    value.map_or("-".to_owned(), number)
}

fn ratio([zookeeper, zkd]: [Option<f64>; 2]) -> Option<f64> {
    Some(zkd? / zookeeper.filter(|value| *value > 0.0)?)
}

pub fn shown_ratio(pair: [Option<f64>; 2]) -> String {
    ratio(pair).map_or("-".to_owned(), |ratio| format!("{ratio:.2}"))
}

/// Formats a number with at least three digits, and commas between thousands.
pub fn number(value: f64) -> String {
    let text = match value.abs() {
        0.0..10.0 => return format!("{value:.2}"),
        10.0..100.0 => return format!("{value:.1}"),
        _ => format!("{value:.0}"),
    };
    let digits = text.len();
    let comma =
        |at: usize| (digits - at).is_multiple_of(3) && text[..at].ends_with(|c: char| c.is_ascii_digit());
    text.chars()
        .enumerate()
        .flat_map(|(at, digit)| comma(at).then_some(',').into_iter().chain([digit]))
        .collect()
}

/// The median. For an even number of values, this is the mean of the two in the middle, because the
/// lower one would be too good for latencies and too bad for rates.
pub fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let upper = *values.get(values.len() / 2)?;
    let lower = values[(values.len() - 1) / 2];
    Some(f64::midpoint(lower, upper))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_of_two_rounds_is_their_mean() {
        assert_eq!(median([300.0, 100.0].into_iter()), Some(200.0));
        assert_eq!(median([].into_iter()), None);
    }

    #[test]
    fn numbers_have_three_digits_or_commas() {
        let numbers = [-123.0, 1.234, 56.78, 999.4, 1_000.0, 1_234_567.0].map(number);
        assert_eq!(numbers, ["-123", "1.23", "56.8", "999", "1,000", "1,234,567"]);
    }
}
