# The app's agent, and what it and its users may do. demo.mjs fills in the two
# variables and applies this file.
apiVersion: sallyport/v1
kind: Agent
metadata: {name: Chat}
spec:
  clients: ["corp#${OIDC_CLIENT_ID}"] # the audience of the app's ID tokens
  returnURL: ${APP_URL}               # users come back here after they connect an account
  toolErrors: result                  # the model can read why a call was refused
---
# A call needs a permit for the agent and one for its user.
apiVersion: sallyport/v1
kind: Policy
metadata: {name: chat}
spec:
  allow:
  - agents: [Chat]
    tools: [calendar/*, accounting/query_ledger, accounting/write_transaction]
  - users: ["corp#grace", "corp#kim"]
    tools: [calendar/*]
  - users: ["corp#grace"]
    tools: [accounting/query_ledger]
  - users: ["corp#kim"]
    tools: [accounting/query_ledger]
    arguments: {account: {in: [travel]}}
  - users: ["corp#kim"]
    tools: [accounting/write_transaction]
    arguments: {account: {in: [travel]}}
    approval: {by: finance-leads, unless: {amount: {min: -100000, max: 100000}}} # in cents; Grace is a finance lead
