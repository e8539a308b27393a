name: Bug report
description: Something does not work as the manual says.
labels: [bug]
body:
- type: markdown
  attributes:
    value: Report a vulnerability [in private](https://github.com/zkensemble/zkensemble/security/policy), not here.
- type: textarea
  id: problem
  attributes:
    label: What happened?
    description: Say what you did, what you expected, and what happened instead.
  validations: {required: true}
- type: textarea
  id: setup
  attributes:
    label: Versions and set-up
    description: >-
      Name the versions of zkd, of your client library and of Kubernetes, and the architecture.
      Do the servers run with the operator, the chart alone, Compose or systemd? Did you build them yourself?
  validations: {required: true}
- type: textarea
  id: report
  attributes:
    label: Report
    description: >-
      Run `zke report`, and attach its file. Read it first: it has the names and addresses of your servers, and this issue is public.
      Outside Kubernetes, also attach the logs and the `zoo.cfg`, without passwords.
- type: textarea
  id: backtrace
  attributes:
    label: Backtrace
    description: After a panic, run the program with `RUST_BACKTRACE=full`, and paste the message with all frames.
    render: text
