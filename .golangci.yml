version: "2"
run:
  timeout: 1h
  build-tags: [e2e]
linters:
  default: none
  enable:
    - copyloopvar
    - errcheck
    - errorlint
    - exhaustive
    - gocheckcompilerdirectives
    - govet
    - ineffassign
    - misspell
    - nilerr
    - nolintlint
    - revive
    - sloglint
    - staticcheck
    - unconvert
    - unused
    - usetesting
  settings:
    exhaustive:
      default-signifies-exhaustive: true
    revive:
      rules:
        - name: exported
          arguments: [disableStutteringCheck]
        - name: package-comments
        - name: context-as-argument
        - name: error-naming
        - name: var-naming
          arguments:
            - []
            - []
            - - skip-package-name-checks: true
    staticcheck:
      checks: ["all", "-ST1000", "-QF1001"]
    errcheck:
      exclude-functions:
        - fmt.Fprintf
        - fmt.Fprintln
        - fmt.Fprint
  exclusions:
    generated: strict
    paths: [^bin/] # downloaded tools
    rules:
      - path: _test\.go
        linters: [errcheck]
      - text: clerk\.Over is deprecated # only for other modules
        linters: [staticcheck]
formatters:
  enable:
    - gofumpt
    - goimports
  settings:
    goimports:
      local-prefixes: [github.com/viewline/viewline]
  exclusions:
    generated: strict
    paths: [^bin/]
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
