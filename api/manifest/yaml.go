package manifest

import (
	"errors"
	"fmt"

	"github.com/sallyport-gateway/sallyport/internal/yamltext"
)

// Document is a resource together with its position in a file.
type Document struct {
	Resource
	// At is file:line of the document's beginning.
	At   string
	File string

	text    *yamltext.Document
	leftOut Problems // see ReduceDescription
}

// Position returns file:line:column of the field at a JSON pointer, or of its nearest enclosing field.
func (d *Document) Position(pointer string) string {
	return d.File + ":" + d.text.Place(pointer).String()
}

func (d *Document) locate(p Problem) Problem {
	p.At = d.Position(p.Pointer)
	p.Line = d.text.Place(p.Pointer).Line
	return p
}

// Locate adds file positions to err if it is a Problems, such as an error from Resolve. It returns other errors unchanged.
func (d *Document) Locate(err error) error {
	var problems Problems
	if !errors.As(err, &problems) {
		return err
	}
	located := make(Problems, len(problems))
	for i, p := range problems {
		located[i] = d.locate(p)
	}
	return located
}

// ParseYAML parses and validates all documents in data, including the JSON lists that `sallyport get` prints. file is the name to use in
// errors. The error is a Problems that covers all documents, each entry with file:line:column.
func ParseYAML(file string, data []byte) ([]*Document, error) {
	texts, err := yamltext.Parse(data)
	if wrong, ok := errors.AsType[*yamltext.Error](err); ok {
		return nil, Problems{{At: file + ":" + wrong.Place.String(), Line: wrong.Place.Line, Pointer: wrong.Pointer, Message: wrong.Message}}
	}
	var documents []*Document
	var problems Problems
	named := map[string]string{}
	for _, text := range flattenLists(texts) {
		document, found := readDocument(file, text)
		if len(found) == 0 {
			head := document.Head()
			id := head.Kind.Plural() + "/" + head.Metadata.Name
			if first, twice := named[id]; twice {
				found = append(
					found,
					document.locate(Problem{
						Pointer: "/metadata/name", Message: fmt.Sprintf("%s %s is already declared at %s", head.Kind, head.Metadata.Name, first),
					}),
				)
			}
			named[id] = document.At
			documents = append(documents, document)
		}
		problems = append(problems, found...)
	}
	return documents, problems.orNil()
}

// flattenLists replaces each list document with the documents that it contains.
func flattenLists(texts []*yamltext.Document) (all []*yamltext.Document) {
	for _, text := range texts {
		if items := text.Items(); items != nil {
			all = append(all, items...)
		} else {
			all = append(all, text)
		}
	}
	return all
}

func readDocument(file string, text *yamltext.Document) (*Document, Problems) {
	document := &Document{At: fmt.Sprintf("%s:%d", file, text.Place("").Line), File: file, text: text}
	r, err := decode(text, newResourceOrTest)
	if err == nil {
		document.Resource = r
		err = r.Validate().orNil()
	}
	var found Problems
	errors.As(document.Locate(err), &found)
	return document, found
}
