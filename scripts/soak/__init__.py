"""The parts of the soak test. `run` describes it."""
