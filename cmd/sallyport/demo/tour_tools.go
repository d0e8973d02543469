package demo

import (
	"bytes"
	"context"
)

// showShortToolLists shows three ways to keep a model's tool list short: a tool set, an upstream filter and tool search.
func (t *tour) showShortToolLists(ctx context.Context) error {
	const search, ledger = "?tools=search", "accounting__query_ledger"
	call := map[string]any{"name": ledger, "arguments": map[string]any{"account": "operating", "limit": 1}}
	for i, step := range []struct {
		request
		has, lacks, claim string
	}{
		{
			request{upstream: "sets/billing", method: "tools/list"},
			`"name":"customer"`, "write_transaction",
			"the tool set renames tools, and lists only those that policies permit",
		},
		{request{upstream: "?upstreams=crm", method: "tools/list"}, "crm__get_customer", ledger, "the URL narrows the list to crm"},
		{toolCall(search, "find_tools", map[string]any{"query": "read the ledger", "limit": 1}), ledger, "crm__", "a search finds the tool"},
		{toolCall(search, "call_tool", call), `"rows"`, `"isError":true`, "call_tool calls it, under the policies for that tool"},
	} {
		if i > 0 {
			t.screen.gap()
		}
		got, err := t.call(ctx, t.finance, step.request)
		if err != nil {
			return err
		}
		t.screen.check(bytes.Contains(got.result, []byte(step.has)) && !bytes.Contains(got.result, []byte(step.lacks)), step.claim)
	}
	return nil
}
