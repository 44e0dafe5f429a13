site_name: ogive
site_description: Glacier velocity cubes and time series from satellite scene archives
docs_dir: docs
exclude_docs: |
  *.py
  api.txt
  __pycache__/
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
  - Start: README.md
  - Tutorial:
      - Installing: install.md
      - A first map and series: first-map.md
      - A study of Rhone Glacier: rhone.md
      - Your glacier: tutorial.md
      - Trends and seasons: trends.md
      - Can I trust this map?: trust.md
      - Gallery: gallery.md
  - How-to:
      - Recipes: recipes.md
      - Runs from a file: running.md
      - The explorer: explore.md
      - Scenes and archives: reading.md
      - Your own images: own-images.md
      - Your own cube: cubes.md
      - Radar: radar.md
      - Velocities of others: others.md
      - Figures and exports: plots.md
      - Areas and change: areas.md
      - A whole range: regions.md
      - From speed to mass: elevation.md
      - What the ice does: structure.md
      - Clusters: operators.md
      - Troubleshooting: faq.md
      - Deployment: deploy/README.md
  - Explanation:
      - Feature tracking: tracking.md
      - Narrow glaciers: narrow.md
      - Optical flow: flow.md
      - Corrections and filters: corrections.md
      - The mean map: mean-map.md
      - Time series: inversion.md
      - Errors: errors.md
      - Accuracy and speed: accuracy.md
  - Reference:
      - Run file and commands: run-file.md
      - Arguments, dates and units: arguments.md
      - Stores and variables: stores.md
      - Functions: api.md
      - Coming from other software: other-software.md
      - Glossary: glossary.md
      - Changes: CHANGELOG.md
      - Security: SECURITY.md
      - Architecture: ARCHITECTURE.md
      - Contributing: CONTRIBUTING.md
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
            extensions: [docs/keywords.py]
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
