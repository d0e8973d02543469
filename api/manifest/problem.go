package manifest

import (
	"fmt"
	"strings"
)

// Problem is one parse or validation error in a document.
type Problem struct {
	// At is the position as file:line:column, if the document was read from a file.
	At string
	// Line is the line in At, or 0.
	Line int
	// Pointer names the field (RFC 6901), empty for the whole document.
	Pointer string
	Message string
	// Fault is Message without the advice to the document's author, for reports about a stored resource. Only Fits sets it.
	Fault string
	// NeedsSecret is set if the document refers to a stored secret that is missing or may not be used.
	NeedsSecret bool
}

// Error formats the problem as one line: position, field and message.
func (p Problem) Error() string {
	text := p.Message
	if field := p.Field(); field != "" {
		text = field + ": " + text
	}
	if p.At != "" {
		text = p.At + ": " + text
	}
	return text
}

// Field returns Pointer as a dotted path, such as spec.credential.grant.
func (p Problem) Field() string {
	return strings.NewReplacer("/", ".", "~1", "/", "~0", "~").Replace(strings.TrimPrefix(p.Pointer, "/"))
}

// Problems is a list of errors in document order.
type Problems []Problem

// Error formats one problem per line.
func (p Problems) Error() string {
	lines := make([]string, len(p))
	for i, problem := range p {
		lines[i] = problem.Error()
	}
	return strings.Join(lines, "\n")
}

func (p *Problems) add(pointer, format string, args ...any) {
	*p = append(*p, Problem{Pointer: pointer, Message: fmt.Sprintf(format, args...)})
}

// Texts returns the text of each problem.
func (p Problems) Texts() (texts []string) {
	for _, problem := range p {
		texts = append(texts, problem.Error())
	}
	return texts
}

// orNil returns p as an error, or nil if p is empty.
func (p Problems) orNil() error {
	if len(p) == 0 {
		return nil
	}
	return p
}
