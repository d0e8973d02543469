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
  cedar: |
    permit (principal in Role::"finance",
            action == Action::"tools/call",
            resource == Tool::"accounting/write_transaction")
      when { context.arguments has account && context.arguments.account == "payroll" };

    @approval("finance-leads")
    forbid (principal,
            action == Action::"tools/call",
            resource == Tool::"accounting/write_transaction")
      when { context.arguments.amount < -100000 };
