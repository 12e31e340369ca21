//! The chart of relative throughput, in SVG.

use std::fmt::Write;

use anyhow::Result;

use crate::spread::{Spread, spread};

const WIDTH: f64 = 860.0;
const ROW_HEIGHT: f64 = 24.0;
const TOP: f64 = 56.0;
/// The axis is logarithmic, so that half and twice the throughput have bars of equal length.
const TICKS: [f64; 7] = [0.125, 0.25, 0.5, 1.0, 2.0, 4.0, 8.0];
const PARITY_X: f64 = 580.0;
const DOUBLING_WIDTH: f64 = 70.0;

/// A ratio beyond the axis is drawn at its end.
fn x_of(ratio: f64) -> f64 {
    PARITY_X + ratio.clamp(TICKS[0], TICKS[TICKS.len() - 1]).log2() * DOUBLING_WIDTH
}

/// One bar for each workload's median ratio, with a line for the range of its rounds.
pub fn draw(baseline: &str, workloads: &[(&str, Vec<f64>)]) -> Result<String> {
    let rows = Vec::from_iter(
        workloads
            .iter()
            .filter_map(|(name, ratios)| Some((name, spread(ratios)?))),
    );
    let bottom = TOP + ROW_HEIGHT * rows.len() as f64;
    let mut svg = format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {}" font-family="sans-serif" font-size="13" fill="#222">
<rect width="100%" height="100%" fill="#fff"/>
<text x="10" y="22" font-weight="bold">Throughput of Borealis relative to {baseline} (median and range)</text>
"##,
        bottom + 10.0
    );
    for tick in TICKS {
        let (x, y) = (x_of(tick), TOP - 8.0);
        writeln!(svg, r##"<path d="M{x} {TOP}V{bottom}" stroke="#ccc"/>"##)?;
        writeln!(svg, r#"<text x="{x}" y="{y}" text-anchor="middle">{tick}×</text>"#)?;
    }
    for (index, (name, Spread { least, median, most })) in rows.into_iter().enumerate() {
        let (y, name) = (TOP + ROW_HEIGHT * (index as f64 + 0.5), name.replace('`', ""));
        let ([left, end, right], text_y) = ([least, median, most].map(x_of), y + 4.0);
        let color = if median < 1.0 { "#d9822b" } else { "#2b7bba" };
        writeln!(svg, r#"<text x="10" y="{text_y}">{name}</text>"#)?;
        writeln!(
            svg,
            r#"<path d="M{PARITY_X} {y}H{end:.1}" stroke="{color}" stroke-width="14"/>"#
        )?;
        writeln!(svg, r##"<path d="M{left:.1} {y}H{right:.1}" stroke="#222"/>"##)?;
        writeln!(
            svg,
            r#"<text x="{}" y="{text_y}" text-anchor="end">{median:.2}×</text>"#,
            WIDTH - 10.0
        )?;
    }
    Ok(svg + "</svg>\n")
}

#[cfg(test)]
mod tests {
    use super::draw;

    #[test]
    fn a_loss_and_a_gain_of_the_same_factor_have_equal_bars() {
        let svg = draw(
            "stock",
            &[("loss", vec![0.5]), ("failed", vec![]), ("gain", vec![1.0, 2.0, 100.0])],
        )
        .unwrap();
        assert!(svg.contains("M580 68H510.0") && svg.contains("M580 92H650.0"), "{svg}");
        assert!(svg.contains("M580.0 92H790.0") && !svg.contains("failed"), "{svg}");
    }
}
