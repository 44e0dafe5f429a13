"""Settings that a run chooses when its file omits them, and the survey behind them."""
