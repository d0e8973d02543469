package openapi

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// Request is an HTTP request, relative to the API's address.
type Request struct {
	Method string
	// Path begins with a slash, and is escaped. It contains no braces.
	Path string
	// RawQuery is the escaped query, without a question mark. It contains no braces.
	RawQuery string
	// Header holds the arguments that are headers, and Content-Type if there is a body. It is nil if there are none.
	Header http.Header
	// Body is nil if the request has none. It does not share memory with the arguments.
	Body []byte
}

// ErrUnknownTool is the error of [API.Request] for a name that is not a tool.
var ErrUnknownTool = errors.New("the API has no such tool")

// Request builds the request for a call. arguments is a JSON object, or empty. Any error other than [ErrUnknownTool] says what is wrong
// with the arguments, in words for the caller.
//
// Rules have judged the arguments as JSON, and the API must receive exactly what they judged. So a value is refused if the request cannot
// carry it, or if the API could read it as another value. Errors name arguments but never quote their values, which may be sensitive.
func (a *API) Request(tool string, arguments []byte) (Request, error) {
	p := a.plans[tool]
	if p == nil {
		return Request{}, ErrUnknownTool
	}
	// Most tools have few arguments, whose values then stay on the stack.
	const usualArguments = 16
	values := slices.Grow(make([]jsontext.Value, 0, usualArguments), len(p.arguments))[:len(p.arguments)]
	err := p.readArguments(bytes.TrimSpace(arguments), values)
	if err != nil {
		return Request{}, err
	}
	r := Request{Method: p.method}
	r.Path, err = p.buildPath(values)
	if err != nil {
		return Request{}, err
	}
	query, err := p.buildPairs(inQuery, values)
	if err != nil {
		return Request{}, err
	}
	r.RawQuery = string(query)
	r.Body, err = p.buildBody(values)
	if err != nil {
		return Request{}, err
	}
	r.Header, err = p.buildHeader(values, r.Body != nil)
	if err != nil {
		return Request{}, err
	}
	return r, nil
}

// refuse returns the error for an argument. problem continues a sentence about the argument.
func (a *argument) refuse(problem error) error {
	return fmt.Errorf("the argument %q %w", a.name, problem)
}

// readArguments checks the names and types of the arguments, and stores each value at the index of its argument.
func (p *plan) readArguments(arguments jsontext.Value, values []jsontext.Value) error {
	members, err := splitArguments(arguments)
	if err != nil {
		return err
	}
	hasBody := false
	for _, m := range members {
		i, isKnown := p.positions[m.Name]
		if !isKnown {
			return p.unknownArgument(m.Name)
		}
		a := &p.arguments[i]
		if !a.accepts(m.Value) {
			return a.refuse(a.wrongType(m.Value))
		}
		if err := a.checkSpelling(m.Value); err != nil {
			return a.refuse(err)
		}
		values[i] = m.Value
		hasBody = hasBody || a.place == inBody
	}
	for i := range p.arguments {
		if a := &p.arguments[i]; values[i] == nil && (a.isRequired || (a.isRequiredInBody && hasBody)) {
			return a.refuse(errors.New("is required, but missing"))
		}
	}
	return nil
}

func splitArguments(arguments jsontext.Value) (mcp.Object, error) {
	if len(arguments) == 0 || string(arguments) == "null" {
		return nil, nil
	}
	// Parsers disagree on repeated names and on invalid Unicode, at any depth.
	if arguments.Kind() != '{' || !arguments.IsValid() {
		return nil, errors.New("the arguments must be one JSON object, with valid Unicode and without repeated names")
	}
	return mcp.ParseObject(arguments)
}

func (p *plan) unknownArgument(name string) error {
	const maxListed = 50
	if len(p.arguments) == 0 {
		return fmt.Errorf("the tool %s takes no arguments: leave out %.64q", p.tool, name)
	}
	var names []string
	for _, a := range p.arguments[:min(len(p.arguments), maxListed)] {
		names = append(names, a.name)
	}
	if len(p.arguments) > maxListed {
		names = append(names, "…")
	}
	return fmt.Errorf("the tool %s has no argument %.64q: its arguments are %s", p.tool, name, strings.Join(names, ", "))
}

// accepts reports whether a value has one of the argument's types. JSON parsers agree that 5.0 is the integer 5. In a URL or a header it
// is text, of which servers read different parts, as they do of 5e2.
func (a *argument) accepts(value jsontext.Value) bool {
	if a.types.has(typeOf(value)) {
		return true
	}
	_, fraction, hasPoint := bytes.Cut(value, []byte("."))
	isWhole := value.Kind() == '0' && hasPoint && len(bytes.Trim(fraction, "0")) == 0
	return isWhole && a.types.has(typeInteger) && a.encoding.style == styleJSON
}

func (a *argument) wrongType(value jsontext.Value) error {
	wanted := strings.Join(a.types.names(), " or ")
	switch got := typeOf(value); {
	case got == typeNull && !a.isRequired:
		return fmt.Errorf("must have the type %s, not null: leave it out if it has no value", wanted)
	case got == typeFraction && a.types.has(typeInteger):
		return errors.New("must be an integer, written without a point or an exponent")
	case got == typeFraction:
		return fmt.Errorf("must have the type %s, not number", wanted)
	default:
		return fmt.Errorf("must have the type %s, not %s", wanted, got.names()[0])
	}
}

func (p *plan) buildHeader(values []jsontext.Value, hasBody bool) (header http.Header, err error) {
	for i := range p.arguments {
		a := &p.arguments[i]
		if a.place != inHeader || values[i] == nil {
			continue
		}
		text, err := a.encoding.join(values[i])
		switch {
		case err != nil:
			return nil, a.refuse(err)
		case hasControl(text):
			return nil, a.refuse(errors.New("is sent as a header, so it must not contain line breaks or other control characters"))
		case text != strings.TrimSpace(text):
			return nil, a.refuse(errors.New("is sent as a header, so it must not begin or end with a space"))
		}
		header = setHeader(header, a.key, text)
	}
	if hasBody {
		header = setHeader(header, "Content-Type", p.body.mediaType)
	}
	return header, nil
}

func setHeader(header http.Header, canonicalName, value string) http.Header {
	if header == nil {
		header = http.Header{}
	}
	header[canonicalName] = []string{value}
	return header
}

// buildBody returns nil if the request has no body. The values in a JSON body are copied byte for byte.
func (p *plan) buildBody(values []jsontext.Value) ([]byte, error) {
	if p.body == nil {
		return nil, nil
	}
	size := 0
	for i := range p.arguments {
		a := &p.arguments[i]
		if a.place != inBody || values[i] == nil {
			continue
		}
		if a.isWholeBody {
			return p.buildWholeBody(a, values[i])
		}
		size += len(`"":,`) + len(a.key) + len(values[i])
	}
	if size == 0 && !p.sendsEmptyBody {
		return nil, nil
	}
	if p.body.isForm() {
		form, err := p.buildPairs(inBody, values)
		return append([]byte{}, form...), err
	}
	object := printer{out: append(make([]byte, 0, size+len("{}")), '{')}
	for i := range p.arguments {
		if a := &p.arguments[i]; a.place == inBody && values[i] != nil {
			object.member(a.key)
			object.out = append(object.out, values[i]...)
		}
	}
	object.close()
	return object.out, nil
}

func (p *plan) buildWholeBody(a *argument, value jsontext.Value) ([]byte, error) {
	form := newPairs(p, len(value))
	for _, m := range mcp.ObjectOrEmpty(value) {
		// Rails and Laravel take the field _method for the request's method, which would choose another operation.
		if slices.Contains(p.omitted, fold(m.Name)) || fieldKey(m.Name) == "_method" {
			return nil, a.refuse(reservedName(m.Name))
		}
		// Laravel prefers a member of a JSON body to the query's parameter, which is the one that a rule has judged.
		if slices.ContainsFunc(p.arguments, func(other argument) bool { return other.place == inQuery && other.key == m.Name }) {
			return nil, a.refuse(reservedName(m.Name))
		}
		if !p.body.isForm() {
			continue
		}
		if err := form.addField(m.Name, m.Value); err != nil {
			return nil, a.refuse(err)
		}
	}
	if p.body.isForm() {
		return append([]byte{}, form.out...), nil
	}
	return slices.Clone(value), nil
}
