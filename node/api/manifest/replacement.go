package manifest

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// Replacement is the write of a document over a stored resource. The zero value replaces nothing.
type Replacement struct {
	// Result is the resource after the write. Unlike Document, it has the defaults that the node fills in.
	Stored, Document, Result Resource
}

// RemovedSettings returns the sorted paths of the fields that the document omits, and thereby removes or resets to their defaults.
// An entry of a map is a setting of its own, such as secretPaths.crm. A list is one value.
func (r Replacement) RemovedSettings() (paths []string) {
	if r.Stored == nil {
		return nil
	}
	encode := func(version Resource) jsontext.Value {
		text, _ := json.Marshal(Declared(version)) // a resource that was decoded can be encoded
		return text
	}
	root := editableSchemas()[r.Stored.Head().Kind]
	for _, path := range root.removedMembers("", encode(r.Stored), encode(r.Document), encode(r.Result)) {
		paths = append(paths, strings.TrimPrefix(path, "spec."))
	}
	slices.Sort(paths)
	return paths
}

func (s *schema) removedMembers(prefix string, stored, document, result jsontext.Value) (paths []string) {
	given, after := mcp.ObjectOrEmpty(document), mcp.ObjectOrEmpty(result)
	for _, member := range mcp.ObjectOrEmpty(stored) {
		name, path := member.Name, prefix+member.Name
		child, _ := s.child([]string{name})
		switch {
		case child == nil, bytes.Equal(member.Value, after.Get(name)):
		case textOf(given.Get(name)) == "" && path != "spec":
			paths = append(paths, path)
		case len(child.AnyOf) == 0: // another form of a value, such as a secret's valueFrom, removes nothing
			paths = append(paths, child.removedMembers(path+".", member.Value, given.Get(name), after.Get(name))...)
		}
	}
	return paths
}

// OverwrittenSecrets returns the paths of the stored secrets for which the document has a value. Only the node knows whether it differs.
func (r Replacement) OverwrittenSecrets() []string {
	if r.Stored == nil {
		return nil
	}
	kept, after := StoredSecrets(r.Document), StoredSecrets(r.Result)
	return slices.DeleteFunc(StoredSecrets(r.Stored), func(path string) bool {
		return slices.Contains(kept, path) || !slices.Contains(after, path)
	})
}
