name: Bug report
description: Report behavior that differs from the manual.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Remove credentials from everything that you paste. Report vulnerabilities privately, as SECURITY.md describes.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the full error or log line, and a minimal reproduction.
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: The output of `node -v` and `npm ls nestjs-interlock @nestjs/core @nestjs/schedule`, and the versions of the driver and the server.
      render: text
    validations:
      required: true
  - type: dropdown
    id: backend
    attributes:
      label: Backend
      options:
        [Redis or Valkey, Redlock, PostgreSQL, MySQL or MariaDB, MongoDB, ZooKeeper, etcd, Memory, Custom]
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of doctor
      description: Run `npx nestjs-interlock doctor --url URL --prefix PREFIX` with the settings of your lock server, if you use one.
      render: text
