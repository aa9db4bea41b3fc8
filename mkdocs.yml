# The manual as a site: `make docs`. tools/site_hooks.py takes the navigation from docs/README.md.
site_name: backstay
site_dir: build/site
strict: true
hooks: [tools/site_hooks.py]

theme:
  name: material
  font: false # the pages load nothing from other hosts
  features: [navigation.tabs, navigation.indexes, content.code.copy, search.highlight]
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: blue grey }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: blue grey }

markdown_extensions:
  - pymdownx.superfences
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } } # GitHub's anchors

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
