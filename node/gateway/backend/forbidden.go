package backend

import (
	"io"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

const (
	maxExcerpt = 200
	// maxExplanation is how much of a body is searched for text. A firewall's page begins with styles and scripts.
	maxExplanation     = 16 << 10
	explanationTimeout = time.Second
)

// htmlMarkup matches the parts of a web page that are not its text, also if the page is cut off within them.
var htmlMarkup = regexp.MustCompile(`(?is)<style\b.*?(</style>|$)|<script\b.*?(</script>|$)|<[^>]*(>|$)`)

// readForbidden returns the error for a response with status 403 whose body is not JSON.
func readForbidden(resp *http.Response) error {
	if hasUnknownEncoding(resp) {
		return &pipeline.ForbiddenError{}
	}
	defer task.AfterFunc(explanationTimeout, func() { _ = resp.Body.Close() }).Stop()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxExplanation)) // what has arrived is better than nothing
	return &pipeline.ForbiddenError{Excerpt: excerpt(mcp.MediaType(resp.Header), body)}
}

// excerpt returns the beginning of a body's text as one line. The credential was masked while the body was read, so no cut can split it.
func excerpt(mediaType string, body []byte) string {
	text := strings.ToValidUTF8(string(body[:min(len(body), maxExplanation)]), "?")
	if mediaType == "text/html" {
		text = htmlMarkup.ReplaceAllString(text, " ")
	}
	return pipeline.Truncate(textfile.Visible(strings.Join(strings.Fields(text), " ")), maxExcerpt)
}

// isFailedResult reports whether a response carries the result of a tool that has failed.
func isFailedResult(m *mcp.Message) bool {
	result, _ := mcp.ParseObject(m.Result)
	return m.Kind == mcp.Response && string(result.Get("isError")) == "true"
}
