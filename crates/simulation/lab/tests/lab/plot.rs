//! Axes, number formats and text rendering of plots.

mod axis {
    use bruit_lab::plot::{AxisLayout, Scale};

    fn ticks(scale: Scale, values: &[f64]) -> Vec<String> {
        AxisLayout::fit(scale, values.iter().copied(), 6)
            .ticks
            .into_iter()
            .map(|tick| tick.1)
            .collect()
    }

    #[test]
    fn ticks_are_round_and_enclose_the_data() {
        assert_eq!(ticks(Scale::Linear, &[9.2, 35.0]), ["0", "10", "20", "30", "40"]);
        assert_eq!(
            ticks(Scale::Linear, &[0.31, 0.352]),
            ["0.31", "0.32", "0.33", "0.34", "0.35", "0.36"]
        );
        assert_eq!(ticks(Scale::Log10, &[0.0012, 0.96]), ["0.001", "0.01", "0.1", "1"]);
        assert_eq!(
            ticks(Scale::Log10, &[4e-6, 0.03]),
            ["10⁻⁶", "10⁻⁵", "10⁻⁴", "10⁻³", "10⁻²", "10⁻¹"]
        );
        assert_eq!(ticks(Scale::Log10, &[3.0, 40.0]), ["2", "5", "10", "20", "50"]);
        assert_eq!(
            ticks(Scale::Log2, &[1024.0, 1_048_576.0]),
            ["2¹⁰", "2¹²", "2¹⁴", "2¹⁶", "2¹⁸", "2²⁰"]
        );
    }

    #[test]
    fn values_map_into_the_axis_unless_unrepresentable() {
        let layout = AxisLayout::fit(Scale::Log10, [0.001, 1.0].into_iter(), 6);
        assert_eq!(
            (layout.at(0.001), layout.at(1.0), layout.at(0.0)),
            (Some(0.0), Some(1.0), None)
        );
        for scale in [Scale::Linear, Scale::Log10, Scale::Log2] {
            let layout = AxisLayout::fit(scale, [4.0].into_iter(), 6);
            assert!(
                layout.at(4.0).is_some_and(|share| (0.0..=1.0).contains(&share))
                    && layout.ticks.len() > 1,
                "{layout:?}"
            );
            assert!(!AxisLayout::fit(scale, std::iter::empty(), 6).ticks.is_empty());
        }
    }
}

mod canvas {
    use bruit_lab::plot::Canvas;

    #[test]
    fn draws_lines_and_markers() {
        let mut canvas = Canvas::new(4, 2);
        canvas.line([0.0, 0.0], [1.0, 1.0], false);
        canvas.mark([1.0, 0.0], '●');
        assert_eq!(canvas.lines().collect::<Vec<_>>(), ["  ⡠⠊", "⡠⠊ ●"]);
        let mut canvas = Canvas::new(4, 1);
        canvas.line([0.0, 0.0], [1.0, 0.0], true);
        assert_eq!(canvas.lines().collect::<Vec<_>>(), ["⣀ ⣀ "]);
    }
}

mod number {
    use bruit_lab::plot::{format_number, superscript};

    #[test]
    fn numbers_are_formatted_compactly() {
        let cases = [
            (0.0, "0"),
            (0.175_734, "0.1757"),
            (0.5, "0.5"),
            (16.918, "16.92"),
            (1.0, "1"),
            (999.96, "1000"),
            (12_345.4, "12,345"),
            (-1_930.0, "-1,930"),
            (3.62e-6, "3.6e-6"),
            (1e-6, "1e-6"),
            (0.001_25, "0.00125"),
            (f64::INFINITY, "∞"),
            (f64::NAN, "none"),
        ];
        for (x, text) in cases {
            assert_eq!(format_number(x), text);
        }
        assert_eq!(superscript(-14), "⁻¹⁴");
    }
}

mod rows {
    use bruit_lab::plot::{Row, rows_as_text};

    fn row(measured: f64, low: f64, high: f64) -> Row {
        Row {
            claim: "c".into(),
            values: Some((measured, [low, high])),
            ok: (low..=high).contains(&measured),
        }
    }

    #[test]
    fn position_is_relative_to_the_bounds() {
        let position = |measured, low, high| row(measured, low, high).position();
        assert_eq!(
            (position(1.0, 1.0, 3.0), position(2.0, 1.0, 3.0), position(3.0, 1.0, 3.0)),
            (-1.0, 0.0, 1.0)
        );
        assert_eq!((position(9.0, 1.0, 3.0), position(f64::NAN, 1.0, 3.0)), (2.0, 2.0));
        assert_eq!(
            (position(0.0, 0.0, 0.0), position(1.0, 0.0, 0.0), position(-1.0, 0.0, 0.0)),
            (0.0, 2.0, -2.0)
        );
        assert_eq!(position(1.0, 1.0, f64::INFINITY), -1.0);
        assert!(
            position(2.0, 1.0, f64::INFINITY) > -1.0 && position(1e9, 1.0, f64::INFINITY) <= 1.0
        );
    }

    #[test]
    fn text_marks_failed_claims() {
        let lines = rows_as_text(&[row(2.0, 1.0, 3.0), row(9.0, 1.0, 3.0), row(0.0, 0.0, 0.0)]);
        assert_eq!(lines[0], "c  ········├───────●───────┤········             2  1 to 3");
        assert_eq!(lines[1], "c  ········├───────────────┤·······◆             9  1 to 3");
        assert_eq!(lines[2], "c  ················●················             0  0");
    }
}
