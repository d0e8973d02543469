package scim

import (
	"fmt"
	"io"
	"mime"
	"net/http"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"
)

const (
	mediaType = "application/scim+json"

	maxBodyBytes = 16 << 20 // allows a large group in one request
	maxDepth     = 16
	// maxAttributes limits the members of an object, because case-insensitive lookup is linear.
	maxAttributes = 256
)

// read parses the request body as a JSON object.
func (r *request) read() (object, error) {
	if kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); r.Header.Get("Content-Type") != "" &&
		(err != nil || (kind != mediaType && kind != "application/json")) {
		return nil, &failure{status: http.StatusUnsupportedMediaType, detail: "Send the body as " + mediaType + "."}
	}
	data, err := io.ReadAll(io.LimitReader(r.Body, maxBodyBytes+1))
	if err != nil {
		return nil, &failure{
			status: http.StatusBadRequest, detail: "The body ended early. Repeat the request.", cause: fmt.Errorf("read the body: %w", err),
		}
	}
	if len(data) > maxBodyBytes {
		return nil, &failure{status: http.StatusRequestEntityTooLarge, detail: "The body is larger than 16 MiB. Send the change in parts."}
	}
	return parseBody(data)
}

func parseBody(data []byte) (object, error) {
	var body object
	if err := jsonv2.Unmarshal(data, &body); err != nil || body == nil {
		return nil, badRequest(invalidSyntax, "The body is not a JSON object with unique member names.")
	}
	if !withinLimits(body, maxDepth) {
		return nil, badRequest(invalidSyntax, "The body is nested more than %d deep, "+
			"or has an object with more than %d attributes or with a duplicate attribute.",
			maxDepth, maxAttributes)
	}
	return body, nil
}

// withinLimits reports whether v is within the depth and size limits and has no duplicate names, ignoring case.
func withinLimits(v any, depth int) bool {
	if depth == 0 {
		return false
	}
	switch v := v.(type) {
	case []any:
		for _, e := range v {
			if !withinLimits(e, depth-1) {
				return false
			}
		}
	case object:
		if len(v) > maxAttributes {
			return false
		}
		seen := make(map[string]struct{}, len(v))
		for name, e := range v {
			seen[strings.ToLower(name)] = struct{}{}
			if !withinLimits(e, depth-1) {
				return false
			}
		}
		return len(seen) == len(v)
	}
	return true
}
