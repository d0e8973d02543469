package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/mcpclient"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
)

const maxArguments = 16 << 20 // in bytes

func (a *app) call() *cobra.Command {
	var found connection
	var whole string
	c := &cobra.Command{
		Use:   "call SERVER/TOOL [NAME=VALUE...]",
		Short: "Call one tool, as an agent would",
		Long: `Call one tool with an agent's gateway token. You can also name the tool as "sallyport tools" prints it. A failure prints a
request id for "audit search --id".

A VALUE that is valid JSON, such as 10, true or [1,2], is sent as JSON. Any other is sent as a string. To send a string
that looks like JSON, quote it: NAME='"10"'.`,
		Args: args(1, -1, "the tool as SERVER/TOOL, then its arguments as NAME=VALUE"),
		RunE: func(c *cobra.Command, given []string) error {
			arguments, err := readToolArguments(c, given[1:], whole)
			if err != nil {
				return err
			}
			access, endpoint, tool, err := found.findTool(c, given[0])
			if err != nil {
				return err
			}
			ctx, network, done := openNetwork(c.Context(), access)
			defer done()
			var requestID string
			caller := mcpclient.Client{Transport: network, Endpoint: endpoint, Token: access.Token, Version: a.version, RequestID: &requestID}
			result, err := caller.CallTool(ctx, tool, arguments)
			if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				note(c, "no result arrived within %s: `sallyport tools` says if the server is unavailable or still being installed", requestTimeout)
			}
			if err == nil {
				err = a.printResult(c, given[0], result)
			}
			if err != nil && requestID != "" {
				return fmt.Errorf("%w\nrequest id: %s (sallyport audit search --id %[2]s)", err, requestID)
			}
			return err
		},
	}
	found.flags(c)
	c.Flags().StringVar(&whole, "arg-json", "", "all arguments as one JSON object, - for stdin")
	return c
}

// findTool returns the endpoint at which to call a tool, and the tool's name there. A name that the command tools prints goes to the
// endpoint that listed it, because only that endpoint knows the shortened names and those of a tool set.
func (n *connection) findTool(c *cobra.Command, name string) (access profile.Access, endpoint, tool string, err error) {
	upstream, tool, nameErr := toolName(name)
	if toolname.IsPattern(name) {
		return access, "", "", usagef("%s is a pattern: name one tool", name)
	}
	n.path = "/mcp"
	if nameErr == nil {
		n.path += "/" + upstream
	}
	access, err = n.callerAccess(c)
	switch hasOwnNames := cmp.Or(endpointPath(access.Address), "/mcp") != "/mcp"; {
	case nameErr != nil && !hasOwnNames && name != "find_tools" && name != "call_tool":
		return access, "", "", nameErr
	case nameErr == nil && (strings.HasPrefix(name, upstream+"/") || (!hasOwnNames && !toolname.MayBeShortened(name))):
		return access, access.Origin + n.path, tool, err
	}
	return access, listEndpoint(access), name, err
}

func toolName(text string) (upstream, tool string, err error) {
	upstream, tool, ok := toolname.Split(text)
	if !ok {
		err = usagef("%q is not a tool name: give SERVER/TOOL, such as accounting/query_ledger", text)
	}
	return upstream, tool, err
}

// readToolArguments is like toolArguments, but reads stdin if --arg-json is "-".
func readToolArguments(c *cobra.Command, pairs []string, whole string) (jsontext.Value, error) {
	if whole == "-" {
		text, err := readInput(whole, maxArguments, c.InOrStdin())
		if err != nil {
			return nil, fmt.Errorf("read the arguments from stdin: %w", err)
		}
		whole = cmp.Or(strings.TrimSpace(string(text)), whole) // empty input must not pass for an omitted flag
	}
	return toolArguments(pairs, whole)
}

// toolArguments builds a call's arguments object from NAME=VALUE pairs or from the value of --arg-json.
func toolArguments(pairs []string, whole string) (jsontext.Value, error) {
	if whole != "" {
		if len(pairs) > 0 {
			return nil, usagef("--arg-json and NAME=VALUE cannot be used together")
		}
		v := jsontext.Value(whole)
		if !v.IsValid() || v.Kind() != '{' {
			return nil, usagef("--arg-json must be a JSON object; if your shell removes its quotes, pipe it to --arg-json -")
		}
		return v, nil
	}
	object := []byte("{")
	seen := map[string]bool{}
	for i, pair := range pairs {
		name, text, ok := strings.Cut(pair, "=")
		switch {
		case !ok || name == "":
			return nil, usagef("the argument %q must have the form NAME=VALUE", pair)
		case seen[name]:
			return nil, usagef("the argument %s is given twice", name)
		}
		seen[name] = true
		if i > 0 {
			object = append(object, ',')
		}
		key, err := jsontext.AppendQuote(object, name)
		if err != nil {
			return nil, usagef("the name %q is not valid UTF-8", name)
		}
		value := jsontext.Value(text)
		if !value.IsValid() {
			if value, err = jsontext.AppendQuote(nil, text); err != nil {
				return nil, usagef("the value of %s is not valid UTF-8", name)
			}
		}
		object = append(append(key, ':'), value...)
	}
	return append(object, '}'), nil
}

// toolResult holds the fields of a tools/call result that the command prints.
type toolResult struct {
	Content []struct {
		Type     string `json:"type"`
		Text     string `json:"text"`
		MIMEType string `json:"mimeType"`
		URI      string `json:"uri"`
		Resource struct {
			URI  string `json:"uri"`
			Text string `json:"text"`
		} `json:"resource"`
	} `json:"content"`
	Structured json.RawMessage `json:"structuredContent"`
	IsError    bool            `json:"isError"`
	ResultType string          `json:"resultType"`
}

// printResult prints a tool's result. A result with isError also makes the command fail.
func (a *app) printResult(c *cobra.Command, tool string, raw jsontext.Value) error {
	var result toolResult
	if err := json.Unmarshal(raw, &result); err != nil {
		return fmt.Errorf("read the result of %s: %w", tool, err)
	}
	if result.ResultType == "input_required" {
		return fmt.Errorf("%s asks for input, which this command cannot give: use an MCP client", tool)
	}
	err := a.print(c, json.RawMessage(raw), func(t *table) {
		for _, part := range result.Content {
			switch part.Type {
			case "text":
				t.text(part.Text)
			case "resource":
				t.text(part.Resource.URI + "\n" + part.Resource.Text)
			case "resource_link":
				t.line(part.URI)
			default:
				t.line(strings.TrimSpace("[" + part.Type + " " + part.MIMEType + "; -o json shows it]"))
			}
		}
		if len(result.Content) == 0 && result.Structured != nil {
			t.text(string(result.Structured))
		}
	})
	if result.IsError {
		err = errors.Join(err, fmt.Errorf("the call of %s failed", tool))
	}
	return err
}
