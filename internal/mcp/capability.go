package mcp

import (
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// The MCP extensions that the gateway supports.
const (
	ExtensionTasks = "io.modelcontextprotocol/tasks"
	ExtensionApps  = "io.modelcontextprotocol/ui" // has no methods of its own; it uses tools and resources
	// ExtensionSkills has methods that refer to resources, so resource policies apply to them (SEP-2640).
	ExtensionSkills = "io.modelcontextprotocol/skills"
)

// Extensions filters the "extensions" object of capabilities down to those that the gateway supports, and those to which one of the
// forwarded methods belongs.
func Extensions(raw jsontext.Value, forwarded []string) Object {
	return slices.DeleteFunc(ObjectOrEmpty(raw), func(m Member) bool {
		isSupported := m.Name == ExtensionTasks || m.Name == ExtensionApps || m.Name == ExtensionSkills
		return !isSupported && !slices.ContainsFunc(forwarded, func(method string) bool { return isMethodOf(m.Name, method) })
	})
}

// isMethodOf reports whether a method belongs to an extension. Capabilities do not list an extension's methods, so this goes by the names:
// the methods of com.acme/search are those below search, acme/search or com.acme/search. For example, io.modelcontextprotocol/events
// has events/list (SEP-3415).
func isMethodOf(extension, method string) bool {
	vendor, name, ok := strings.Cut(extension, "/")
	if !ok {
		return false
	}
	organization := vendor[strings.LastIndexByte(vendor, '.')+1:]
	isBelow := func(namespace string) bool { return strings.HasPrefix(method+"/", namespace+"/") }
	return isBelow(name) || isBelow(organization+"/"+name) || isBelow(extension)
}

// Declares reports whether capabilities include an extension.
func Declares(capabilities jsontext.Value, extension string) bool {
	declared, err := ParseObject(capabilities)
	if err != nil {
		return false
	}
	all, err := ParseObject(declared.Get("extensions"))
	return err == nil && all.Get(extension) != nil
}

// capabilitiesForOtherEra removes from a server's capabilities those that the gateway serves only to clients of the server's own era.
// Other extensions stay, because forwarded methods work in both eras. Extensions decides which of them a client sees.
func capabilitiesForOtherEra(raw jsontext.Value) jsontext.Value {
	capabilities := ObjectOrEmpty(raw)
	extensions := ObjectOrEmpty(capabilities.Get("extensions")).Set(ExtensionTasks, nil).Set(ExtensionSkills, nil)
	return capabilities.Set("tasks", nil).SetObject("extensions", extensions).JSON()
}

// ClientCapabilities returns a canonical form of a client's capabilities, with only those that upstreams use: elicitation, sampling, roots
// and the MCP Apps extension.
func ClientCapabilities(raw jsontext.Value) jsontext.Value {
	declared := ObjectOrEmpty(raw)
	if len(declared) == 0 {
		return jsontext.Value("{}")
	}
	out := Object{}
	for _, capability := range []struct {
		name     string
		features []string
	}{{"elicitation", []string{"form", "url"}}, {"sampling", []string{"context", "tools"}}, {"roots", nil}} {
		text := declared.Get(capability.name)
		if text == nil {
			continue
		}
		one, err := ParseObject(text)
		if err != nil {
			continue
		}
		kept := Object{}
		for _, feature := range capability.features {
			if one.Get(feature).Kind() == '{' {
				kept = append(kept, Member{Name: feature, Value: jsontext.Value("{}")})
			}
		}
		out = append(out, Member{Name: capability.name, Value: kept.JSON()})
	}
	const long = 1 << 10
	if settings := ObjectOrEmpty(declared.Get("extensions")).Get(ExtensionApps); settings != nil {
		if apps := (Object{{Name: ExtensionApps, Value: settings}}).JSON(); len(apps) <= long {
			out = append(out, Member{Name: "extensions", Value: apps})
		}
	}
	return out.JSON()
}

// AcceptsRequest reports whether a client with these capabilities accepts a request from a server. Both an elicitation without a mode and
// an empty elicitation capability mean "form" (MCP 2025-11-25, client/elicitation).
func AcceptsRequest(capabilities jsontext.Value, method string, params jsontext.Value) bool {
	declared, err := ParseObject(capabilities)
	if err != nil {
		return false
	}
	switch method {
	case "sampling/createMessage":
		return declared.Get("sampling") != nil
	case "roots/list":
		return declared.Get("roots") != nil
	case "elicitation/create":
		elicitation, err := ParseObject(declared.Get("elicitation"))
		if err != nil {
			return false
		}
		if asked, err := ParseObject(params); err == nil {
			if mode, _ := asked.Text("mode"); mode == "url" {
				return elicitation.Get("url") != nil
			}
		}
		return elicitation.Get("form") != nil || len(elicitation) == 0
	}
	return false
}

// AcceptsAnyRequest reports whether a client with these capabilities accepts elicitation, sampling or roots requests.
func AcceptsAnyRequest(capabilities jsontext.Value) bool {
	declared, err := ParseObject(capabilities)
	return err == nil && (declared.Get("elicitation") != nil || declared.Get("sampling") != nil || declared.Get("roots") != nil)
}
