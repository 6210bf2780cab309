"""How the calls of a client reach a gateway."""
