/// A terminal drawing surface of braille characters, each with two by four dots.
#[derive(Debug)]
pub struct Canvas {
    width: usize,
    height: usize,
    /// The dots set in each cell, as the bits of a Unicode braille pattern.
    dots: Vec<u8>,
    /// The marker in each cell, which hides the cell's dots.
    marks: Vec<Option<char>>,
}

impl Canvas {
    /// Creates an empty canvas of `width` by `height` characters.
    pub fn new(width: usize, height: usize) -> Canvas {
        Canvas { width, height, dots: vec![0; width * height], marks: vec![None; width * height] }
    }

    /// Returns the coordinates of the dot at the given fractions of the axes.
    fn dot(&self, x: f64, y: f64) -> (usize, usize) {
        let at =
            |share: f64, dots: usize| (share.clamp(0.0, 1.0) * (dots - 1) as f64).round() as usize;
        (at(x, 2 * self.width), at(1.0 - y, 4 * self.height))
    }

    /// Draws a line between two points. A `dashed` line omits every other pair of dots.
    pub fn line(&mut self, from: [f64; 2], to: [f64; 2], dashed: bool) {
        let (x0, y0) = self.dot(from[0], from[1]);
        let (x1, y1) = self.dot(to[0], to[1]);
        let steps = x0.abs_diff(x1).max(y0.abs_diff(y1)).max(1);
        for step in 0..=steps {
            let between = |a: usize, b: usize| {
                (a as f64 + (b as f64 - a as f64) * step as f64 / steps as f64).round() as usize
            };
            let x = between(x0, x1);
            let y = between(y0, y1);
            if !dashed || x % 4 < 2 {
                const BITS: [[u8; 4]; 2] = [[0x01, 0x02, 0x04, 0x40], [0x08, 0x10, 0x20, 0x80]];
                self.dots[y / 4 * self.width + x / 2] |= BITS[x % 2][y % 4];
            }
        }
    }

    /// Places a marker character at a point.
    pub fn mark(&mut self, [x, y]: [f64; 2], mark: char) {
        let (x, y) = self.dot(x, y);
        self.marks[y / 4 * self.width + x / 2] = Some(mark);
    }

    /// Returns the lines of text, from top to bottom.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        let cell = |i: usize| match (self.marks[i], self.dots[i]) {
            (Some(mark), _) => mark,
            (None, 0) => ' ',
            (None, dots) => char::from_u32(0x2800 + u32::from(dots)).unwrap_or(' '),
        };
        (0..self.height)
            .map(move |row| (row * self.width..(row + 1) * self.width).map(cell).collect())
    }
}
