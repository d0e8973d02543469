# Permits the call that was denied in step 2 of the tour.
apiVersion: sallyport/v1
kind: Policy
metadata: {name: finance-writes}
spec:
  cedar: |
    permit (principal == Agent::"FinanceAgent",
            action == Action::"tools/call",
            resource == Tool::"accounting/write_transaction");
