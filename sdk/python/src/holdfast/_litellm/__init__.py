"""The parts of the callback for LiteLLM."""
