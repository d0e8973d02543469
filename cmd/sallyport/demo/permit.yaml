# Permits the call that was denied in step 2 of the tour.
apiVersion: sallyport/v1
kind: Policy
metadata: {name: finance-writes}
spec:
  allow:
  - agents: [FinanceAgent]
    tools: [accounting/write_transaction]
