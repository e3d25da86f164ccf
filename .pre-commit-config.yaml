# The hooks run the tools that ./test installs in .venv, at the versions that CI uses.
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: ruff check
        entry: .venv/bin/ruff check --fix --force-exclude
        language: system
        types: [python]
      - id: ruff-format
        name: ruff format
        entry: .venv/bin/ruff format --force-exclude
        language: system
        types: [python]
      - id: mypy
        name: mypy
        entry: .venv/bin/mypy
        language: system
        types: [python]
        pass_filenames: false
      - id: import-linter
        name: import-linter
        entry: .venv/bin/lint-imports
        language: system
        files: ^(services/.*\.py|schemas/.*\.py|pyproject\.toml)$
        pass_filenames: false
      - id: biome
        name: Biome
        entry: .ci/tool biome lint --error-on-warnings
        language: system
        files: (\.js|^biome\.json)$
        pass_filenames: false
      - id: actionlint
        name: actionlint
        entry: .ci/tool actionlint
        language: system
        files: ^\.github/workflows/
      - id: shellcheck
        name: ShellCheck
        entry: .ci/shellcheck
        language: system
        types: [shell]
        pass_filenames: false
