package cli

import (
	"bytes"
	"errors"
	"regexp"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/openapi"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
)

// openAPIVersion matches the field by which a description in YAML or JSON states its version.
var openAPIVersion = regexp.MustCompile(`(?m)(^|")(openapi|swagger)"?\s*:\s*["']?[23]\.`)

// isDescription reports whether a file holds the OpenAPI description of a REST API, and no resource.
func isDescription(text []byte) bool {
	return !bytes.Contains(text, []byte(manifest.APIVersion)) && openAPIVersion.Match(text)
}

func readDescription(path string) ([]byte, error) {
	if strings.Contains(path, "://") {
		return nil, errors.New("a description is never fetched: save it as a file, and name that")
	}
	return textfile.ReadFile(path, openapi.MaxDescriptionBytes)
}

// descriptionAssignment returns what the flag --openapi stands for.
func descriptionAssignment(k manifest.Kind, path string) (manifest.Assignment, error) {
	if k != manifest.KindUpstream {
		return manifest.Assignment{}, errors.New("--openapi is only for servers")
	}
	return manifest.ParseAssignment(k, `openapi.document={"valueFrom": {"file": `+string(mcp.Quote(path))+`}}`)
}
