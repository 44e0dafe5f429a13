"""The figures of structure, which `view` exports."""
