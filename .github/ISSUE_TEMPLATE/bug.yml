name: Bug report
description: Midge fails, is slow, or behaves differently from nats-server.
body:
  - type: markdown
    attributes:
      value: >-
        This issue is public, so remove passwords, tokens and keys from everything that you paste.
        For a vulnerability, use **Report a vulnerability** on the Security tab instead.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the steps to reproduce it, and what nats-server does if you know.
    validations:
      required: true
  - type: input
    id: versions
    attributes:
      label: Versions
      description: The output of `midge --version`, the operating system and the client library.
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of midge doctor
      description: >-
        Run `midge doctor` on the running server or its store directory, as described in
        docs/troubleshooting.md. If it cannot run, say why.
      render: text
    validations:
      required: true
  - type: textarea
    id: configuration
    attributes:
      label: Configuration and server log
      render: text
