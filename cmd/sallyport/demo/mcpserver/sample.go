package mcpserver

import (
	"context"
	"net/http"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// SampleKey is the bearer token that the sample server's /crm requires. The manual publishes it.
const SampleKey = "sample-key"

// Sample returns the server of the quick start. /mcp has the tool greet, and /crm has fictitious customers behind SampleKey.
func Sample() http.Handler {
	type greeting struct {
		Name string `json:"name" jsonschema:"whom to greet"`
	}
	greeter := mcp.NewServer(&mcp.Implementation{Name: "greeter", Version: "1.0.0"}, nil)
	mcp.AddTool(greeter, &mcp.Tool{Name: "greet", Description: "Greets someone by name."},
		func(_ context.Context, _ *mcp.CallToolRequest, in greeting) (*mcp.CallToolResult, any, error) {
			return &mcp.CallToolResult{Content: []mcp.Content{&mcp.TextContent{Text: "Hi " + in.Name}}}, nil, nil
		})

	mux, crm := http.NewServeMux(), bothEras(sampleCRM())
	mux.Handle(endpointPath, bothEras(greeter))
	mux.HandleFunc("/crm", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+SampleKey {
			http.Error(w, "the key is missing or wrong", http.StatusUnauthorized)
			return
		}
		crm.ServeHTTP(w, r)
	})
	return mux
}

func sampleCRM() *mcp.Server {
	type page struct {
		Limit uint `json:"limit" jsonschema:"the most customers to return"`
	}
	s, readOnly := mcp.NewServer(&mcp.Implementation{Name: "crm", Version: "1.0.0"}, nil), &mcp.ToolAnnotations{ReadOnlyHint: true}
	mcp.AddTool(s, &mcp.Tool{Name: "list_customers", Description: "Lists the customers' numbers and names.", Annotations: readOnly},
		func(_ context.Context, _ *mcp.CallToolRequest, in page) (*mcp.CallToolResult, any, error) {
			all, result := customers(), &mcp.CallToolResult{Content: []mcp.Content{}}
			for _, r := range all[:min(uint(len(all)), in.Limit)] {
				result.Content = append(result.Content, &mcp.TextContent{Text: r.ID + " " + r.Customer.Name})
			}
			return result, nil, nil
		})
	mcp.AddTool(s, &mcp.Tool{Name: "get_customer", Description: "Reads the record of one customer.", Annotations: readOnly}, getCustomer)
	return s
}
