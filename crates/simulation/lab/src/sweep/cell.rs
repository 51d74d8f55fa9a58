use crate::experiment::{Experiment, Setup, Share};

/// One point of the grid. The seed of its experiment is the seed of its first run.
#[derive(Clone, Debug)]
pub struct Cell {
    /// The protocol and its settings.
    pub setup: Setup,
    /// The cluster size, seed and faults.
    pub experiment: Experiment,
}

impl Cell {
    pub(super) fn with(&self, key: &str, value: &str) -> Result<Cell, String> {
        let mut cell = self.clone();
        if !cell.experiment.set(key, value)? {
            cell.setup.set(key, value)?;
        }
        Ok(cell)
    }

    pub(super) fn seeded(&self, seed: u64) -> Cell {
        Cell { setup: self.setup.clone(), experiment: Experiment { seed, ..self.experiment } }
    }

    /// Returns the command that runs this cell.
    pub fn command(&self) -> String {
        self.experiment.command(&self.setup)
    }

    /// Returns a text that identifies the cell regardless of its seed and of how its numbers are
    /// spelled.
    pub(super) fn key(&self) -> String {
        Cell { setup: self.normalized_setup(), ..self.seeded(0) }.command()
    }

    /// Returns the protocol, its settings and the experiment options other than the seed, under
    /// their command-line names.
    pub(super) fn settings(&self) -> Vec<(String, String)> {
        let Experiment { nodes, seed: _, loss_ppm, crash, churn_ppm, cut, latency, horizon } =
            self.experiment;
        let options = [
            ("nodes", Some(nodes.to_string())),
            ("loss", Some(Share(loss_ppm).to_string())),
            ("crash", crash.map(|crash| crash.to_string())),
            ("churn", Some(Share(churn_ppm).to_string())),
            ("cut", cut.map(|cut| cut.to_string())),
            ("latency", latency.map(|latency| latency.to_string())),
            ("horizon", Some(horizon.to_string())),
        ];
        let mut all = vec![("protocol".to_owned(), self.setup.name.clone())];
        all.extend(
            self.normalized_setup()
                .settings()
                .map(|(key, value)| (key.to_owned(), value.to_owned())),
        );
        all.extend(options.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
        all
    }

    /// Returns the setup with each number in its shortest form, so that `0.50`, `5e-1` and `0.5%`
    /// are equal. A percent sign is optional wherever it is accepted.
    fn normalized_setup(&self) -> Setup {
        let mut setup = Setup::new(&self.setup.name);
        for (key, value) in self.setup.settings() {
            let number =
                value.trim_end_matches('%').parse::<f64>().map(|number| number.to_string());
            setup.set(key, number.as_deref().unwrap_or(value)).expect("keys are unique");
        }
        setup
    }
}
