package mcpclient

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// toolPage is one page of a tools/list result.
type toolPage struct {
	Tools      []json.RawMessage `json:"tools"`
	NextCursor string            `json:"nextCursor"`
	Meta       Failures          `json:"_meta"`
}

// Failures maps the upstreams that have failed to list their tools to the reasons.
type Failures struct {
	// Unavailable holds those whose tools are missing.
	Unavailable map[string]string `json:"sallyport/unavailable"`
	// Outdated holds those whose last good list stands in.
	Outdated map[string]string `json:"sallyport/outdated"`
}

// Tool holds the fields of a tool definition that this client reads.
type Tool struct {
	Name        string          `json:"name"`
	Description string          `json:"description"`
	InputSchema json.RawMessage `json:"inputSchema"`
}

// eachPage fetches tools/list pages and passes each to take, until take returns false or there are no more.
func (m Client) eachPage(ctx context.Context, take func(toolPage) (more bool, err error)) error {
	return mcp.ReadPages(ctx, mcp.MaxMergedList, func(ctx context.Context, cursor string) (string, int, error) {
		raw, err := m.roundTrip(ctx, "tools/list", mcp.PageParams(cursor), http.Header{})
		if err != nil {
			return "", 0, err
		}
		var page toolPage
		if err := json.Unmarshal(raw, &page); err != nil {
			return "", 0, fmt.Errorf("read the list of tools: %w", err)
		}
		if more, err := take(page); err != nil || !more {
			return "", len(raw), err
		}
		return page.NextCursor, len(raw), nil
	})
}

// ListTools fetches all tools.
func (m Client) ListTools(ctx context.Context) (tools []json.RawMessage, failures Failures, err error) {
	tools, failures = []json.RawMessage{}, Failures{Unavailable: map[string]string{}, Outdated: map[string]string{}}
	err = m.eachPage(ctx, func(page toolPage) (more bool, err error) {
		tools = append(tools, page.Tools...)
		maps.Copy(failures.Unavailable, page.Meta.Unavailable)
		maps.Copy(failures.Outdated, page.Meta.Outdated)
		return true, nil
	})
	return tools, failures, err
}
