package client

import (
	"crypto/sha256"
	"fmt"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// SummarizeDescription returns a document in which the description of a REST API is replaced by one line for each tool. The lines of an
// extract are too long to read. A line changes with its tool, and the checksum with anything in the extract. All other documents are
// returned as they are.
func SummarizeDescription(document []byte) []byte {
	root := mcp.ObjectOrEmpty(document)
	spec := mcp.ObjectOrEmpty(root.Get("spec"))
	section := mcp.ObjectOrEmpty(spec.Get("openapi"))
	extract, ok := section.Text("document")
	if !ok {
		return document
	}
	summary := mcp.Object{{Name: "checksum", Value: mcp.Quote(checksum([]byte(extract)))}}.Set("tools", summarizeTools(document))
	return root.SetObject("spec", spec.SetObject("openapi", section.SetObject("document", summary))).JSON()
}

// summarizeTools returns nil if this program cannot build the tools, as may happen with the document of a later release.
func summarizeTools(document []byte) jsontext.Value {
	decoded, _ := manifest.Decode(document)
	u, ok := decoded.(*manifest.Upstream)
	if !ok {
		return nil
	}
	tools, err := u.RESTTools()
	if err != nil {
		return nil
	}
	var lines mcp.Object
	for _, tool := range tools {
		line := fmt.Sprintf("%s %s (%s)", tool.Method, tool.Path, checksum(tool.Definition))
		lines = append(lines, mcp.Member{Name: tool.Name, Value: mcp.Quote(line)})
	}
	return lines.JSON()
}

func checksum(data []byte) string { return fmt.Sprintf("%.4x", sha256.Sum256(data)) }
