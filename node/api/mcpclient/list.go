package mcpclient

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// maxPages is the maximum number of tools/list pages to fetch.
const maxPages = 100

// toolPage is one page of a tools/list result.
type toolPage struct {
	Tools      []json.RawMessage `json:"tools"`
	NextCursor string            `json:"nextCursor"`
	Meta       struct {
		// Unavailable maps each upstream whose tools are missing from the list to the reason.
		Unavailable map[string]string `json:"sallyport/unavailable"`
	} `json:"_meta"`
}

// Tool holds the fields of a tool definition that this client reads.
type Tool struct {
	Name        string          `json:"name"`
	Description string          `json:"description"`
	InputSchema json.RawMessage `json:"inputSchema"`
}

// eachPage fetches tools/list pages and passes each to take, until take returns false or there are no more.
func (m Client) eachPage(ctx context.Context, take func(toolPage) (more bool, err error)) error {
	cursor := ""
	for range maxPages {
		var params mcp.Object
		if cursor != "" {
			params = mcp.Object{{Name: "cursor", Value: mcp.Quote(cursor)}}
		}
		raw, err := m.roundTrip(ctx, "tools/list", params, http.Header{})
		if err != nil {
			return err
		}
		var page toolPage
		if err := json.Unmarshal(raw, &page); err != nil {
			return fmt.Errorf("read the list of tools: %w", err)
		}
		more, err := take(page)
		if cursor = page.NextCursor; err != nil || !more || cursor == "" {
			return err
		}
	}
	return nil
}

// ListTools fetches all tools. unavailable maps each upstream whose tools are missing to the reason.
func (m Client) ListTools(ctx context.Context) (tools []json.RawMessage, unavailable map[string]string, err error) {
	tools, unavailable = []json.RawMessage{}, map[string]string{}
	err = m.eachPage(ctx, func(page toolPage) (more bool, err error) {
		tools = append(tools, page.Tools...)
		maps.Copy(unavailable, page.Meta.Unavailable)
		return true, nil
	})
	return tools, unavailable, err
}
