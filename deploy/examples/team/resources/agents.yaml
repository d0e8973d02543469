# yaml-language-server: $schema=../sallyport.schema.json
apiVersion: sallyport/v1
kind: Agent
metadata: {name: SupportAgent}
spec: {toolErrors: result}
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: BillingAgent}
spec: {toolErrors: result}
---
apiVersion: sallyport/v1
kind: Role
metadata: {name: support}
spec: {agents: [SupportAgent]}
