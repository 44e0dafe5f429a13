site_name: ogive
site_description: Glacier velocity cubes and time series from satellite scene archives
docs_dir: docs
exclude_docs: "*.py"
theme:
  name: material
  font: false  # nothing is fetched when a page is viewed
  features: [navigation.tabs, navigation.indexes, navigation.footer, navigation.top, content.code.copy, search.suggest]
  icon: {logo: material/image-filter-hdr}
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, primary: indigo, accent: indigo, toggle: {icon: material/weather-night, name: Dark}}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: indigo, accent: indigo, toggle: {icon: material/weather-sunny, name: Light}}
extra: {generator: false}
extra_css: [site.css]
hooks: [.ci/site.py]
nav:
  - Start: index.md
  - Tutorial: tutorial.md
  - How to:
      - Explore: explore.md
      - Look: looking.md
      - Runs from a file: running.md
      - Notebooks: notebooks.md
      - Your own images: own-images.md
      - Read scenes: reading.md
      - Open velocities of others: others.md
      - Join several sources: fusion.md
      - Add new scenes: updating.md
      - Know the costs: explain.md
      - Name sources, catalogs: catalogs.md
      - Use a cluster: clusters.md
      - GPUs: gpu.md
      - Keep snapshots: icechunk.md
      - A real pair, Yahtse: yahtse.md
  - Algorithms:
      - algorithms.md
      - Tracking: tracking.md
      - Dense flow: flow.md
      - On your own scenes: finetune.md
      - The paper's pipeline: glacier-flow-paper.md
      - Inversion: inversion.md
  - Reference:
      - Functions: api.md
      - Features: features.md
      - Formats: stores.md
      - Data between steps: data.md
      - Assumptions: assumptions.md
      - Limits: limits.md
      - Scale: scale.md
      - Reliability: reliability.md
      - Security: SECURITY.md
      - Architecture: ARCHITECTURE.md
      - Contributing: CONTRIBUTING.md
      - Changes: CHANGELOG.md
  - Coming from …: coming_from.md
  - Questions: faq.md
markdown_extensions:
  - admonition
  - attr_list
  - md_in_html
  - tables
  - toc: {permalink: true}
  - pymdownx.arithmatex: {generic: true}
  - pymdownx.highlight
  - pymdownx.superfences
plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [src]
          options:
            docstring_style: numpy
            show_source: false
            show_root_heading: true
            heading_level: 3
            show_signature_annotations: true
            separate_signature: true
validation:
  links:
    not_found: warn
    anchors: warn
    unrecognized_links: warn
strict: true
