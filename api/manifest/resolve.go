package manifest

import (
	"bytes"
	"maps"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/textfile"
)

// maxValueBytes is the maximum size of one secret or certificate.
const maxValueBytes = 64 << 10

// value is a field that accepts valueFrom: a Secret or a Text.
type value interface {
	unresolved() *Source
	resolve(text []byte)
	// keepStored replaces an unreadable source with "keep the stored value". It reports false for types that cannot do that.
	keepStored() bool
}

// Sources gives Resolve access to the environment variables and files that valueFrom refers to.
type Sources struct {
	Env      func(name string) (string, bool)
	ReadFile func(path string) ([]byte, error)
	// ReadDescription, if set, replaces ReadFile for the description of a REST API, which may have up to openapi.MaxDescriptionBytes.
	ReadDescription func(path string) ([]byte, error)
	// Missing, if set, is called for each secret that cannot be read, and the stored secret is kept. If nil, such a secret is an error.
	Missing func(pointer, problem string)
	// Optional leaves each value that cannot be read unresolved, instead of failing.
	Optional bool
}

// Resolve replaces each valueFrom.env and valueFrom.file in r with its value. One trailing newline is removed from a file's content.
func Resolve(r Resource, from Sources) error {
	var p Problems
	fields := r.secrets()
	for _, pointer := range slices.Sorted(maps.Keys(fields)) {
		source := fields[pointer].unresolved()
		if source == nil {
			continue
		}
		switch text, problem := read(source, from); {
		case problem == "":
			fields[pointer].resolve(text)
		case from.Optional:
		case from.Missing != nil && fields[pointer].keepStored():
			from.Missing(pointer, problem)
		default:
			p.add(pointer, "%s", problem)
		}
	}
	resolveDescription(r, from, &p)
	return p.orNil()
}

// read returns the value of a secret or a certificate.
func read(source *Source, from Sources) (text []byte, problem string) {
	text, problem = readSource(source, from)
	if len(text) > maxValueBytes {
		return nil, "the variable or file in valueFrom is larger than 64 KiB"
	}
	if name, found := textfile.Invisible(text); found {
		return nil, "the variable or file in valueFrom " + invisibleProblem(name)
	}
	return text, problem
}

func readSource(source *Source, from Sources) (text []byte, problem string) {
	switch {
	case source.Env != "":
		value, ok := from.Env(source.Env)
		if !ok {
			return nil, "the environment variable " + source.Env + " is not set"
		}
		text = []byte(value)
	default:
		content, err := from.ReadFile(source.File)
		if err != nil {
			return nil, err.Error()
		}
		text = bytes.TrimSuffix(bytes.TrimSuffix(content, []byte("\n")), []byte("\r"))
	}
	if len(text) == 0 {
		return nil, "the variable or file in valueFrom is empty"
	}
	return text, ""
}

func invisibleProblem(character string) string {
	return "contains an invisible character (" + character + "), often left by copying from a web page: retype the value"
}

// Unresolved reports each valueFrom that Resolve has not replaced. A node rejects such a document, because it never reads its own files or
// environment on behalf of a client.
func Unresolved(r Resource) Problems {
	const problem = "valueFrom is read by the command-line client: send the value itself"
	var p Problems
	fields := r.secrets()
	for _, pointer := range slices.Sorted(maps.Keys(fields)) {
		if fields[pointer].unresolved() != nil {
			p.add(pointer, problem)
		}
	}
	if unresolvedDescription(r) != nil {
		p.add(DescriptionPointer, problem)
	}
	return p
}
