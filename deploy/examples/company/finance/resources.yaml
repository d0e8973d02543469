apiVersion: sallyport/v1
kind: Upstream
metadata: {name: ledger, labels: {env: prod}}
spec:
  url: https://ledger.finance.example/mcp
  listing:
    summary: Invoices and payments.
    request: https://access.example/ledger
  credential:
    grant: static
    headers: [{name: X-Api-Key, value: {valueFrom: {env: LEDGER_API_KEY}}}]
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: finance-reports, labels: {env: prod}}
spec:
  limits: {perMinute: 60}
  toolErrors: result # its model can read why a call has failed
