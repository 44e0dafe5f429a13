"""The figures of elevation, which `view` exports."""
