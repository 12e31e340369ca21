//! The plot in SVG: a panel for each metric and place, with a line for each series.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::time::Duration;

use anyhow::Result;

use crate::series::{Curves, Metric, Point, Series};

const COLUMNS_COUNT: usize = 3;
const CELL_WIDTH: usize = 620;
const CELL_HEIGHT: usize = 270;
const HEADER_HEIGHT: usize = 50;
const WIDTH: f64 = 400.0;
const HEIGHT: f64 = 200.0;
const LEGEND_LINE_HEIGHT: f64 = 13.0;
const COLORS: [&str; 16] = [
    "#1f77b4", "#ff7f0e", "#2ca02c", "#d62728", "#9467bd", "#8c564b", "#e377c2", "#17becf", "#bcbd22", "#393b79",
    "#000000", "#7f7f7f", "#98df8a", "#ffbb78", "#aec7e8", "#ad494a",
];
/// The axis of latencies is logarithmic and has this many decades from 1 ms, so that a failover does not flatten the rest.
const LATENCY_DECADES: f64 = 5.0;

struct Panel<'a> {
    metric: Metric,
    place: &'a str,
    lines: Vec<(&'a Series, &'a Vec<Point>)>,
}

/// Draws all curves up to the time `end`, with a gray line at each event.
pub fn draw(title: &str, curves: &Curves, event_times: &[Duration], end: Duration) -> Result<String> {
    let mut panels = BTreeMap::new();
    for (series, points) in curves {
        let (metric, place, lines) = (series.metric, series.place.as_str(), Vec::new());
        // The hosts come first, so that each has its own column.
        let order = (!place.starts_with("host"), metric, place);
        panels
            .entry(order)
            .or_insert(Panel { metric, place, lines })
            .lines
            .push((series, points));
    }
    let (width, height) = (
        COLUMNS_COUNT * CELL_WIDTH,
        HEADER_HEIGHT + panels.len().div_ceil(COLUMNS_COUNT) * CELL_HEIGHT,
    );
    let title = title.replace('&', "&amp;").replace('<', "&lt;");
    let mut svg = format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" font-family="sans-serif" font-size="12" fill="#222">
<rect width="100%" height="100%" fill="#fff"/>
<text x="10" y="22" font-size="15" font-weight="bold">Soak of {title}</text>
<text x="10" y="40">The horizontal axis has minutes, and gray lines mark the events. A process's line ends when it does.</text>
"##
    );
    for (index, panel) in panels.values().enumerate() {
        let (x, y) = (
            index % COLUMNS_COUNT * CELL_WIDTH + 55,
            HEADER_HEIGHT + index / COLUMNS_COUNT * CELL_HEIGHT + 30,
        );
        writeln!(svg, r#"<g transform="translate({x} {y})">"#)?;
        let x_of = |time: Duration| WIDTH * time.div_duration_f64(end);
        let events = String::from_iter(event_times.iter().map(|time| format!("M{:.1} 0V{HEIGHT}", x_of(*time))));
        writeln!(svg, r##"<path d="{events}" stroke="#eee"/>"##)?;
        panel.draw_axes(&mut svg, end)?;
        panel.draw_lines(&mut svg, x_of)?;
        svg += "</g>\n";
    }
    Ok(svg + "</svg>\n")
}

impl Panel<'_> {
    /// The values at the five grid lines above the bottom.
    fn ticks(&self) -> [f64; 5] {
        let points = self.lines.iter().flat_map(|(_, points)| points.iter());
        let step = round_up(points.map(|point| point.value).fold(5.0, f64::max) / 5.0);
        [1.0, 2.0, 3.0, 4.0, 5.0].map(|number| {
            if self.metric == Metric::P99 {
                10_f64.powf(number)
            } else {
                number * step
            }
        })
    }

    fn y_of(&self, value: f64, top: f64) -> f64 {
        let share = if self.metric == Metric::P99 {
            value.log10() / LATENCY_DECADES
        } else {
            value / top
        };
        HEIGHT * (1.0 - share.clamp(0.0, 1.0))
    }

    fn draw_axes(&self, svg: &mut String, end: Duration) -> Result<()> {
        writeln!(
            svg,
            r#"<text y="-10" font-weight="bold">{}: {}</text>"#,
            self.metric.title(),
            self.place
        )?;
        writeln!(svg, r##"<path d="M0 0V{HEIGHT}H{WIDTH}" stroke="#222" fill="none"/>"##)?;
        let ticks @ [.., top] = self.ticks();
        for tick in ticks {
            let y = self.y_of(tick, top);
            writeln!(svg, r##"<path d="M0 {y:.1}H{WIDTH}" stroke="#ccc"/>"##)?;
            writeln!(
                svg,
                r#"<text x="-5" y="{:.1}" text-anchor="end">{tick:.0}</text>"#,
                y + 4.0
            )?;
        }
        let minutes = end.as_secs_f64() / 60.0;
        for minute in (0..=minutes as usize).step_by(round_up(f64::max(minutes / 8.0, 1.0)) as usize) {
            let (x, y) = (WIDTH * minute as f64 / minutes, HEIGHT + 16.0);
            writeln!(svg, r#"<text x="{x:.1}" y="{y}" text-anchor="middle">{minute}</text>"#)?;
        }
        Ok(())
    }

    fn draw_lines(&self, svg: &mut String, x_of: impl Fn(Duration) -> f64) -> Result<()> {
        let [.., top] = self.ticks();
        let subjects = BTreeSet::from_iter(self.lines.iter().map(|(series, _)| &series.subject));
        let line_height = LEGEND_LINE_HEIGHT.min((HEIGHT + 30.0) / subjects.len() as f64);
        for (index, (subject, color)) in subjects.into_iter().zip(COLORS.iter().cycle()).enumerate() {
            let (x, y) = (WIDTH + 8.0, 4.0 + line_height * index as f64);
            writeln!(
                svg,
                r#"<text x="{x}" y="{y:.1}" fill="{color}" font-size="11">{subject}</text>"#
            )?;
            for (_, points) in self.lines.iter().filter(|(series, _)| series.subject == *subject) {
                let place = |point: &Point| format!("{:.1},{:.1} ", x_of(point.time), self.y_of(point.value, top));
                let path = String::from_iter(points.iter().map(place));
                writeln!(svg, r#"<polyline points="{path}" stroke="{color}" fill="none"/>"#)?;
            }
        }
        Ok(())
    }
}

/// The next number that is 1, 2 or 5 times a power of ten.
fn round_up(value: f64) -> f64 {
    let power = 10_f64.powf(value.log10().floor());
    [1.0, 2.0, 5.0]
        .into_iter()
        .find(|factor| value <= factor * power)
        .unwrap_or(10.0)
        * power
}
