# Turn it on with `pre-commit install`. It calls make, so that ruff has the version that CI uses.
repos:
  - repo: local
    hooks:
      - id: fix
        name: lint and format with ruff
        entry: make fix
        language: system
        types_or: [python, markdown]
        pass_filenames: false
