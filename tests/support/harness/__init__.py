"""How tests are selected, sampled and timed, and the real programs that they run against."""
