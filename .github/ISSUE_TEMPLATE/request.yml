name: Feature request or question
description: Suggest an improvement, or ask about something that the manual does not explain.
body:
  - type: textarea
    id: goal
    attributes:
      label: What do you want to do, and what have you tried?
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of midge doctor
      description: Include this if you are asking about a deployment. Remove anything confidential.
      render: text
