package permit

import (
	"bytes"
	"slices"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
)

// prepareInspection does nothing unless a redaction, a check or an approval applies to the data that a request takes to the upstream. It
// then removes what none of them would look at, and redacts the rest. Later steps see only that request.
func (d *Authorized) prepareInspection() error {
	a := d.authority
	req := d.req
	if req.Message == nil {
		return nil
	}
	query := req.RedactionQuery()
	query.Arguments = true
	rules := a.cfg.Redactions.For(query)
	if rules == nil && len(d.approvers) == 0 && req.Approval.ID == "" && !a.hasChecks(req, query) {
		return nil
	}
	params := req.Message.ParamMembers()
	params, isChanged := withoutUninspected(req, params)
	if rules != nil {
		redacted, names, err := redactParams(rules, req, params)
		if err != nil {
			d.recordError(err)
			return err
		}
		params = redacted
		isChanged = isChanged || len(names) > 0
		d.out.Outcome.AddRedactions(names)
	}
	inspected := new(*req)
	switch {
	case req.Message.IsIrregular && req.Message.Kind == mcp.Response:
		inspected.Body = buffer.Whole(req.Message.Encode())
	case req.Message.IsIrregular || isChanged:
		var err error
		if inspected, err = req.WithParams(params); err != nil {
			return err
		}
	}
	inspected.IsInspected = true
	inspected.ArgumentsChanged = req.ArgumentsChanged || !bytes.Equal(inspected.Message.Arguments, req.Message.Arguments)
	d.req = inspected
	return nil
}

// withoutUninspected removes the members of params that are neither part of the protocol nor inspected as data. Lists are not inspected, so
// their requests stay as they are.
func withoutUninspected(req *pipeline.Request, params mcp.Object) (_ mcp.Object, isChanged bool) {
	if _, isList := mcp.IsList(req.Method()); isList {
		return params, false
	}
	count := len(params)
	if !req.IsAboutItem() {
		params, _ = mcp.SplitParams(req.Method(), params)
		params = params.Set("arguments", nil)
	}
	if !req.IsAboutItem() || !req.Modern {
		params = params.Set("inputResponses", nil)
	}
	params, isChanged = mcp.WithoutUnknownOptions(params)
	return params, isChanged || len(params) < count
}

// redactParams redacts the arguments and the members that MCP does not define. names lists the rules that hid something.
func redactParams(rules *redaction.Rules, req *pipeline.Request, params mcp.Object) (_ mcp.Object, names []string, err error) {
	defined, others := mcp.SplitParams(req.Method(), params)
	arguments := defined.Get("arguments")
	if arguments == nil && others == nil {
		return params, nil, nil
	}
	documents := []jsontext.Value{others.JSON()}
	if arguments != nil {
		documents = slices.Insert(documents, 0, arguments)
	}
	if documents, names, err = rules.Documents(documents); err != nil || len(names) == 0 {
		return params, nil, err
	}
	if arguments != nil {
		defined = defined.Set("arguments", documents[0])
	}
	others, err = mcp.ParseObject(documents[len(documents)-1])
	_, others = mcp.SplitParams(req.Method(), others) // what a redaction leaves of a name must not become a member that policies read
	return append(defined, others...), names, err
}
