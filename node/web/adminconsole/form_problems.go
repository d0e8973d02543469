package adminconsole

import (
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// formProblem is an error about one field.
//
// request.report collects these from the error of any handler. While the page's body is rendered, each input claims the problems that are
// about it, and shows them under its label. The top of the page is rendered afterwards: it lists all problems, with links to their inputs.
type formProblem struct {
	// at is the field's path in a resource's spec, or its name in a request to the API or in the form.
	at, message string
	kind        manifest.Kind
	// Input and label are those of the input that has claimed the problem.
	Input, label string
}

// problemsOf returns the problems in an error that names fields, and nil for any other error.
func problemsOf(err error) (problems []*formProblem) {
	add := func(path, message string) {
		problems = append(problems, &formProblem{at: strings.TrimPrefix(path, "spec."), message: message})
	}
	if found, ok := errors.AsType[manifest.Problems](err); ok {
		for _, p := range found {
			add(p.Field(), p.Message)
		}
	} else if refused, ok := errors.AsType[*wire.Error](err); ok {
		for _, d := range refused.Details {
			_, path, _ := strings.Cut(d.Location, ".") // the location begins with body, query or path
			add(path, d.Message)
		}
	}
	return problems
}

func pointerTo(path string) string {
	return "/" + strings.NewReplacer("~", "~0", "/", "~1", ".", "/").Replace(path)
}

// invalidField returns an error about the form parameter name.
func invalidField(name, format string, args ...any) error {
	return manifest.Problems{{Pointer: pointerTo(name), Message: fmt.Sprintf(format, args...)}}
}

// blameField attributes the API's refusal of a value to the form parameter that had the value. It returns other errors unchanged.
func blameField(name string, err error) error {
	isAboutValue := slices.Contains([]int{http.StatusNotFound, http.StatusConflict, http.StatusUnprocessableEntity}, statusOf(err))
	if !isAboutValue || problemsOf(err) != nil {
		return err
	}
	return &wire.Error{Status: statusOf(err), Details: []wire.Detail{{Location: "body." + name, Message: err.Error()}}}
}

// blameCaller is blameField for a request that names a caller among other things. The API does not say which value it has refused, so this
// looks up the names in the parameters "user" and "agent", and blames the first that names nobody.
func (q *request) blameCaller(err error, parameters ...string) error {
	for _, parameter := range parameters {
		var failure error
		switch name := q.Value(parameter); {
		case parameter == "user" && name != "" && q.team == nil: // teams cannot look up people
			_, failure = q.api.RuleUser(q.ctx, name)
		case parameter == "agent" && name != "" && name != wire.AgentInteractive:
			_, _, failure = q.api.Get(q.ctx, manifest.KindAgent, name)
		}
		if failure != nil {
			return blameField(parameter, err)
		}
	}
	return err
}

// claimProblems returns the unclaimed problems at or below the paths, and records that the input shows them.
func (q *request) claimProblems(input, label string, paths ...string) (claimed []*formProblem) {
	for _, p := range q.Problems {
		if p.Input == "" && slices.ContainsFunc(paths, func(path string) bool { return isWithin(p.at, path) }) {
			p.Input, p.label = input, label
			claimed = append(claimed, p)
		}
	}
	return claimed
}

// Label names the problem's field, or is empty if the problem is about the whole form.
func (p *formProblem) Label() string {
	switch label, isKnown := labelAt(p.kind, p.at); {
	case p.label != "":
		return strings.TrimSuffix(p.label, " (optional)")
	case p.at == "metadata.name":
		return "Name"
	case p.at == "spec":
		return ""
	case isKnown:
		return label
	}
	return p.at
}

var (
	// placeholderAdvice matches the advice to write {set: true}, for which a form has an empty input instead.
	placeholderAdvice = regexp.MustCompile(`: [^:]*\{set: true\}.*`)
	// predicate matches the messages that continue the name of their field.
	predicate = regexp.MustCompile(`^(is|has|must|needs|cannot|contains|contradicts|does|belongs|gives|leaves|lets|limits|sets|works) `)
)

// Message returns the text that follows the label.
func (p *formProblem) Message() template.HTML { return p.format(p.message) }

// Sentence returns the text that stands at the input.
func (p *formProblem) Sentence() template.HTML {
	if predicate.MatchString(p.message) {
		return p.format("This " + p.message)
	}
	return p.format(capitalize(p.message))
}

func (p *formProblem) format(text string) template.HTML {
	text = strings.TrimSuffix(placeholderAdvice.ReplaceAllString(text, ""), ".") + "."
	return wording{kind: p.kind, namesBareFields: true}.format(text)
}
