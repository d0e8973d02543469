# Applied in step 6 of the tour.
apiVersion: sallyport/v1
kind: Role
metadata: {name: finance-leads}
spec: {protected: true, users: ["corp#grace"]}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: payroll, description: Payments above 1000.00 need a finance lead.}
spec:
  allow:
  - roles: [finance]
    tools: [accounting/write_transaction]
    arguments: {account: {in: [payroll]}}
    approval: {by: finance-leads, unless: {amount: {min: -100000}}} # in cents
