package mcp

import (
	"fmt"

	"github.com/go-json-experiment/json/jsontext"
)

// This file and to_modern.go translate messages between the legacy era, which has sessions (up to 2025-11-25), and the stateless modern era
// (from 2026-07-28). The functions keep no state.

// LegacyParams translates the params of an MCP 2026-07-28 request for an upstream of an earlier revision. It removes the client's metadata,
// and replaces the progress token, which must be unique within a session. It returns nil if no member remains.
func LegacyParams(m *Message, token jsontext.Value) (Object, error) {
	meta, err := ParseObject(m.Meta.Raw)
	if err != nil {
		return nil, err
	}
	for _, name := range []string{MetaProtocolVersion, MetaClientInfo, MetaClientCaps, MetaLogLevel} {
		meta = meta.Set(name, nil)
	}
	if m.Meta.ProgressToken != nil {
		meta = meta.Set("progressToken", token)
	}
	// An upstream of an earlier revision knows neither field: inputResponses answer a prompt that it sent as an error, and requestState is the
	// gateway's own.
	params := m.ParamMembers().SetObject("_meta", meta).Set("inputResponses", nil).Set("requestState", nil).Set("task", nil)
	if len(params) == 0 {
		return nil, nil
	}
	return params, nil
}

// LegacyResult translates a result of MCP 2026-07-28 for a client of an earlier revision.
func LegacyResult(result Object) (Object, error) {
	if kind, ok := result.Text("resultType"); ok && kind != "complete" {
		return nil, fmt.Errorf("%w: the result has the unexpected type %.64q", ErrReply, kind)
	}
	return result.Set("resultType", nil).Set("ttlMs", nil).Set("cacheScope", nil), nil
}

// LegacyNotification translates a subscription's notification for a client of a revision before MCP 2026-07-28.
func LegacyNotification(n *Message) []byte {
	params, err := ParseObject(n.Params())
	if err != nil {
		return RequestBody(nil, n.Method, nil)
	}
	if meta, err := ParseObject(n.Meta.Raw); err == nil {
		params = params.SetObject("_meta", meta.Set(MetaSubscription, nil))
	}
	return RequestBody(nil, n.Method, params.JSON())
}

// InitializeResult builds an initialize result from a server/discover result. name is used if the upstream reports no serverInfo.
func InitializeResult(version, name string, found Object) Object {
	info := Object{{Name: "name", Value: Quote(name)}, {Name: "version", Value: Quote("")}}.JSON()
	if meta, err := ParseObject(found.Get("_meta")); err == nil && meta.Get(MetaServerInfo) != nil {
		info = meta.Get(MetaServerInfo)
	}
	return Object{
		{Name: "protocolVersion", Value: Quote(version)},
		{Name: "capabilities", Value: capabilitiesForOtherEra(found.Get("capabilities"))},
		{Name: "serverInfo", Value: info},
	}.Set("instructions", found.Get("instructions"))
}

// ResponseTo encodes a client's response as the response to the upstream's request with the given id.
func ResponseTo(id jsontext.Value, response *Message) []byte {
	envelope := Object{{Name: "jsonrpc", Value: Quote("2.0")}, {Name: "id", Value: id}}
	return envelope.Set("result", response.Result).Set("error", response.Error).JSON()
}
