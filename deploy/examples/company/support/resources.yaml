apiVersion: sallyport/v1
kind: Upstream
metadata: {name: support-crm, labels: {env: prod}}
spec:
  url: https://crm.example/mcp
  listing:
    summary: Customers and their support cases.
    request: mailto:support-leads@corp.example
  credential:
    grant: static
    headers: [{name: X-Api-Key, value: {valueFrom: {env: CRM_API_KEY}}}]
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: support-bot, labels: {env: prod}}
spec: {toolErrors: result}
