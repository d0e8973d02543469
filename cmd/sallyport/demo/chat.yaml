# Applied in the last step of the tour. meetings is the calendar server again,
# but here nobody has to connect an account.
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: meetings}
spec:
  url: {{.CalendarURL}}
  userData: true
  credential:
    grant: token_exchange
    presentedToken: true
    issuer: {{.Issuer}}
    clientID: {{.ClientID}}
    clientSecret: {valueFrom: {file: {{.SecretFile}}}}
    scopes: [{{.CalendarScope}}]
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: ChatApp}
spec:
  clients: [chat-app] # its client id at the identity provider
  toolErrors: result
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: meetings}
spec:
  allow: [{agents: [ChatApp], users: ["corp#grace"], tools: ["meetings/*"]}]
