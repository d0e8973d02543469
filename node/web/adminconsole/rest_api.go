package adminconsole

import (
	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

const descriptionPath = "openapi.document"

// restSection has the fields that make a server of a REST API.
func restSection() formSection {
	return formSection{
		id: "openapi", title: "Operations",
		introduction: "The operations of this REST API are its tools. A new description keeps the server's keys and people's accounts.",
		appliesTo:    func(r manifest.Resource) bool { return r.(*manifest.Upstream).Spec.OpenAPI != nil },
		captions: []caption{
			input(descriptionPath, "OpenAPI description", "Version 2.0, 3.0 or 3.1, in JSON or YAML, of up to 1 MiB.").file(),
			input("openapi.operations", "Only these operations",
				"Names of tools, in which `*` matches any text. The default is all. To offer more later, give the file again."),
			input("openapi.omit", "Arguments to leave out", "Callers can never set the parameters and fields with these names."),
		},
	}
}

// RESTControls returns the controls with which a new server becomes a REST API. A team gets none.
func (q *request) RESTControls() ([]*control, error) {
	if q.team != nil {
		return nil, nil
	}
	controls, err := q.buildRESTControls()
	q.placeProblems(controls)
	return controls, err
}

func (q *request) buildRESTControls() ([]*control, error) {
	b := q.newControlBuilder(client.NewDraft(manifest.KindUpstream, "").Resource)
	b.isEntered = true
	return b.buildAll(restSection().captions)
}

// addsRESTAPI reports whether the form for a new server has any of those fields.
func (q *request) addsRESTAPI() bool {
	return q.Value(descriptionPath)+q.Value("openapi.operations")+q.Value("openapi.omit") != ""
}

// useDescription gives a server's draft the uploaded description, if there is one, and reduces that or the stored one to its selection.
// The file is not assigned like other fields, because it need not fit into a document.
func (q *request) useDescription(draft *client.Draft) error {
	if u, ok := draft.Resource.(*manifest.Upstream); ok && q.Value(descriptionPath) != "" {
		var spec manifest.OpenAPISpec
		if u.Spec.OpenAPI != nil {
			spec = *u.Spec.OpenAPI
		}
		spec.Document = manifest.NewText(q.uploaded(descriptionPath))
		u.Spec.OpenAPI = &spec
	}
	return draft.ReduceDescription()
}

// previewRESTAPI lists the tools of the REST API that the form describes. Unlike the preview of an MCP server, it sends no request.
func (q *request) previewRESTAPI() (found wire.Discovery, warnings []string, _ error) {
	draft, err := q.enteredUpstream()
	if err != nil {
		return found, nil, err
	}
	u := draft.Resource.(*manifest.Upstream)
	if q.Value(descriptionPath) == "" {
		return found, nil, invalidField(descriptionPath, "is missing: choose the file, or empty both lists for an MCP server")
	}
	tools, err := u.RESTTools()
	for _, tool := range tools {
		description, _ := mcp.ObjectOrEmpty(tool.Definition).Text("description")
		found.Tools = append(found.Tools, wire.DiscoveredTool{Name: tool.Name, Description: description})
	}
	return found, draft.Warnings, err
}
