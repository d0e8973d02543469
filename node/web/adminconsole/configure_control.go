package adminconsole

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"html/template"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/timetext"
)

// widget is the way in which a form asks for a value. pages/shared/configure.html has a template for each.
type widget string

const (
	widgetLine       widget = "line"
	widgetText       widget = "text"  // one value of several lines
	widgetLines      widget = "lines" // a list, with one item on each line
	widgetCheckbox   widget = "checkbox"
	widgetCheckboxes widget = "checkboxes"
	widgetSelect     widget = "select"
	widgetPicker     widget = "picker" // a list of names, with suggestions
	widgetSecret     widget = "secret"
	widgetFile       widget = "file"    // it makes no assignment: see useDescription
	widgetEntries    widget = "entries" // a list of objects, or a map
)

// control is the part of a form for one field of a resource. It holds the stored value and the entered one, so the same controls show
// the form, show it again after an error, and compute the change.
type control struct {
	manifest.Field
	caption
	Widget widget
	// Name is the form parameter. at is the field's path in the edited resource, in which removed entries no longer count.
	Name, at string
	Hint     template.HTML
	Options  []option
	// storedValues and Values are the texts of the value before and after the edit. An absent value has its default.
	storedJSON           jsontext.Value
	storedValues, Values []string
	Secret               secretInput
	Upload               string // the parameter that keeps a file which was sent
	Picker               picker
	Entries              []*entry
	Problems             []*formProblem
}

// secretInput is the state of the control for a secret.
type secretInput struct {
	IsStored, IsRemoved bool
	entered             string
	// Kept is the entered value, sealed. See keepSecret.
	Kept string
	// Vault is where the secret is to be read from. It is nil if the form does not offer that.
	Vault       *manifest.VaultRef
	storedVault manifest.VaultRef
}

// entry is an item of a list of objects, or a member of a map.
type entry struct {
	Name, at       string
	Key, storedKey string
	storedJSON     jsontext.Value // nil for a new entry
	IsRemoved      bool
	Controls       []*control
	Problems       []*formProblem
}

// controlBuilder makes the controls of one form.
type controlBuilder struct {
	q         *request
	resource  manifest.Resource
	document  mcp.Object
	directory *directory
	// isEntered takes the values from the submitted form, and not from the resource.
	isEntered   bool
	offersVault bool
	// sources are those that the form's pickers use, and namedPeople counts the people whose names were looked up.
	sources     []pickSource
	namedPeople int
	// mistakes are the entered values that cannot become part of a resource.
	mistakes manifest.Problems
}

// fieldPlace locates a field in the schema, in the form and in the edited resource.
type fieldPlace struct{ path, name, at string }

func (p fieldPlace) below(path string) fieldPlace {
	if path == "" {
		return fieldPlace{p.path, p.name + ".value", p.at}
	}
	return fieldPlace{p.path + "." + path, p.name + "." + path, p.at + "." + path}
}

func (q *request) newControlBuilder(r manifest.Resource) *controlBuilder {
	text, _ := json.Marshal(r) // a resource that was decoded can be encoded
	return &controlBuilder{q: q, resource: r, document: mcp.ObjectOrEmpty(text), directory: q.Directory()}
}

// buildAll returns the controls for fields of the resource.
func (b *controlBuilder) buildAll(captions []caption) (controls []*control, _ error) {
	for _, c := range captions {
		built, err := b.build(c, fieldPlace{c.path, c.path, c.path}, b.storedAt(c.path))
		if err != nil {
			return nil, err
		}
		controls = append(controls, built)
	}
	return controls, nil
}

func (b *controlBuilder) storedAt(path string) jsontext.Value {
	if rest, isMetadata := strings.CutPrefix(path, "metadata."); isMetadata {
		return valueAt(b.document.Get("metadata"), rest)
	}
	return valueAt(b.document.Get("spec"), path)
}

func (b *controlBuilder) build(named caption, place fieldPlace, stored jsontext.Value) (*control, error) {
	kind := b.resource.Head().Kind
	field, err := kind.Field(place.path)
	if err != nil {
		return nil, err
	}
	c := &control{Field: field, caption: named, Name: place.name, at: place.at, storedJSON: stored}
	c.Default = cmp.Or(c.preset, c.Default)
	if c.isPresetPending != nil && c.isPresetPending(b.q.Node.PendingUpgrade) {
		c.Default = "false"
	}
	c.Options = c.listOptions()
	c.Widget = c.chooseWidget()
	hint := c.hint
	if isColumn := place.path != named.path; !isColumn { // entries repeat their columns, so those have only the hints that they need
		hint = cmp.Or(hint, c.Description)
	}
	c.Hint = wording{kind: kind, formatsCode: true, namesBareFields: true}.format(hint)
	switch c.Widget {
	case widgetEntries:
		return c, b.addEntries(c)
	case widgetSecret:
		b.readSecret(c)
		return c, nil
	case widgetFile:
		if b.isEntered {
			c.Upload = b.q.Value(c.Name)
		}
		return c, nil
	}
	c.storedValues = c.withDefault(c.decode(stored))
	c.Values = c.storedValues
	if b.isEntered {
		c.Values = c.readEntered(b.q.r.Form[c.Name])
	}
	if c.picks != "" {
		b.addPicker(c)
	}
	return c, nil
}

func (c *control) listOptions() []option {
	options := slices.Clone(c.options)
	lacks := func(value string) bool {
		return !slices.ContainsFunc(options, func(o option) bool { return o.Value == value })
	}
	for _, value := range c.Choices {
		if lacks(value) {
			options = append(options, option{value, value})
		}
	}
	if len(options) > 0 && !c.IsList && c.Default == "" && lacks("") {
		options = slices.Insert(options, 0, option{"", "The default"})
	}
	return options
}

func (c *control) chooseWidget() widget {
	switch {
	case len(c.columns) > 0:
		return widgetEntries
	case c.isFile:
		return widgetFile
	case c.Type == manifest.TypeSecret:
		return widgetSecret
	case c.Type == manifest.TypeBoolean, c.Type == manifest.TypeObject: // the presence of an object can be a setting
		return widgetCheckbox
	case c.IsList && len(c.Options) > 0:
		return widgetCheckboxes
	case len(c.Options) > 0:
		return widgetSelect
	case c.IsList && c.picks != "":
		return widgetPicker
	case c.IsList:
		return widgetLines
	case c.isMultiline, strings.ContainsAny(unquote(c.storedJSON), "\r\n"): // an input would drop the line breaks
		return widgetText
	}
	return widgetLine
}

// decode returns the texts of a stored value.
func (c *control) decode(v jsontext.Value) (texts []string) {
	items := []jsontext.Value{v}
	switch {
	case v == nil, v.Kind() == 'n':
		return nil
	case c.Type == manifest.TypeObject:
		return []string{"true"}
	case c.IsList:
		items = mcp.ArrayOrEmpty(v)
	case c.durationIn != "" && v.Kind() == '{':
		items[0] = valueAt(v, c.durationIn)
	}
	for _, item := range items {
		if item.Kind() != '"' {
			texts = append(texts, string(item))
		} else if text := unquote(item); text != "" {
			texts = append(texts, shortenDuration(text))
		}
	}
	return texts
}

// shortenDuration turns the API's 1h0m0s into 1h, and leaves any other text alone.
func shortenDuration(text string) string {
	if d, err := time.ParseDuration(text); err == nil && strings.HasSuffix(text, "m0s") {
		return timetext.FormatDuration(d)
	}
	return text
}

func (c *control) withDefault(values []string) []string {
	switch {
	case len(values) > 0:
		return values
	case c.Default != "":
		return []string{c.Default}
	case c.Widget == widgetCheckbox:
		return []string{"false"}
	}
	return nil
}

// readEntered returns the submitted values without surrounding space. A stored value that has such space keeps it, because the name of a
// group would otherwise match nobody. Nor is a stored item split at its commas, so an edit of another field leaves it alone.
func (c *control) readEntered(submitted []string) (values []string) {
	if c.Widget == widgetCheckbox {
		return []string{strconv.FormatBool(slices.Contains(submitted, "true"))}
	}
	texts := []string{withUnixLines(strings.Join(submitted, "\n"))}
	if c.IsList {
		texts = strings.Split(texts[0], "\n")
	}
	for _, text := range texts {
		if i := slices.IndexFunc(c.storedValues, func(stored string) bool { return withUnixLines(stored) == text }); i >= 0 {
			values = append(values, c.storedValues[i])
		} else if c.IsList && !c.ItemsMayHaveCommas() {
			values = append(values, manifest.SplitList(text)...)
		} else {
			values = append(values, strings.TrimSpace(text))
		}
	}
	return c.withDefault(slices.DeleteFunc(values, func(text string) bool { return text == "" }))
}

// withUnixLines undoes what browsers do to the line breaks of a text area.
func withUnixLines(text string) string {
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
}

func (b *controlBuilder) readSecret(c *control) {
	s := &c.Secret
	s.IsStored = c.storedJSON != nil
	vault := valueAt(c.storedJSON, "valueFrom.vault")
	s.storedVault = manifest.VaultRef{Path: unquote(valueAt(vault, "path")), Key: unquote(valueAt(vault, "key"))}
	if vault != nil || b.offersVault {
		s.Vault = new(s.storedVault)
	}
	if !b.isEntered {
		return
	}
	s.entered = withUnixLines(b.q.Value(c.Name))
	s.Kept = b.q.keepSecret(c.Name)
	s.IsRemoved = s.IsStored && b.q.Value(c.Name+":remove") != ""
	if s.Vault != nil {
		s.Vault = &manifest.VaultRef{Path: b.q.Value(c.Name + ":vaultPath"), Key: b.q.Value(c.Name + ":vaultKey")}
	}
}

// addEntries adds the stored entries, those that the form has added, and an empty one at the end. The form identifies an entry by its
// position, which is safe because it stays an edit of the version that it was opened with.
func (b *controlBuilder) addEntries(c *control) error {
	stored := mcp.ObjectOrEmpty(c.storedJSON)
	if c.IsList {
		for _, item := range mcp.ArrayOrEmpty(c.storedJSON) {
			stored = append(stored, mcp.Member{Value: item})
		}
	}
	position := 0
	keys := map[string]bool{}
	for i := 0; ; i++ {
		e := &entry{Name: c.Name + "." + strconv.Itoa(i)}
		if i < len(stored) {
			e.Key, e.storedKey, e.storedJSON = stored[i].Name, stored[i].Name, stored[i].Value
		}
		if err := b.fillEntry(c, e, position); err != nil {
			return err
		}
		c.Entries = append(c.Entries, e)
		if e.IsEmpty() && !(b.isEntered && b.q.r.Form.Has(c.Name+"."+strconv.Itoa(i+1))) {
			return nil
		}
		if !e.isKept() {
			continue
		}
		position++
		if !c.IsList && e.Key == "" {
			b.addMistake(e.at, "is missing")
		} else if !c.IsList && keys[e.Key] {
			b.addMistake(e.at, "is listed twice")
		}
		keys[e.Key] = true
	}
}

// fillEntry adds the controls of an entry. position is its index among the entries that the edited resource has.
func (b *controlBuilder) fillEntry(c *control, e *entry, position int) error {
	if b.isEntered {
		e.IsRemoved = b.q.Value(e.Name+":remove") != ""
		if key := b.q.r.Form.Get(e.Name + ":key"); key != e.storedKey {
			e.Key = strings.TrimSpace(key)
		}
	}
	place := fieldPlace{c.Path + ".0", e.Name, c.at + "." + strconv.Itoa(position)}
	if !c.IsList {
		place.path, place.at = c.Path+"."+manifest.AnyKey, c.at+"."+e.Key
	}
	e.at = place.at
	earlierMistakes := len(b.mistakes)
	for _, column := range c.columns {
		built, err := b.build(column, place.below(column.path), valueAt(e.storedJSON, column.path))
		if err != nil {
			return err
		}
		e.Controls = append(e.Controls, built)
	}
	if e.IsRemoved {
		b.mistakes = b.mistakes[:earlierMistakes]
	}
	return nil
}

func (b *controlBuilder) addMistake(at, message string) {
	b.mistakes = append(b.mistakes, manifest.Problem{Pointer: pointerTo(at), Message: message})
}

// placeProblems gives each of the request's problems to the innermost control that it is about.
func (q *request) placeProblems(controls []*control) {
	for _, c := range slices.Backward(controls) { // a field within an object follows the object's own control
		for _, e := range c.Entries {
			if e.isKept() {
				q.placeProblems(e.Controls)
				e.Problems = q.claimProblems(e.Name, cmp.Or(c.keyLabel, c.label), e.at)
			}
		}
		c.Problems = q.claimProblems(c.Name, c.label, c.at)
	}
}

// Label, Noun, KeyLabel and IsMultiline give templates the parts of the caption.
func (c *control) Label() string     { return c.label }
func (c *control) Noun() string      { return c.noun }
func (c *control) KeyLabel() string  { return c.keyLabel }
func (c *control) IsMultiline() bool { return c.isMultiline }

// IsStored reports whether the resource has the field.
func (c *control) IsStored() bool { return c.storedJSON != nil }

// Has reports whether a value is chosen.
func (c *control) Has(value string) bool { return slices.Contains(c.Values, value) }

// SuggestedToken returns a random value for a secret that has to be invented now, or "".
func (c *control) SuggestedToken() string {
	if !c.suggestsToken || c.Secret.entered != "" || (c.Secret.IsStored && len(c.Problems) == 0) {
		return ""
	}
	return rand.Text() + rand.Text()
}

// IsNew reports whether the stored resource lacks the entry.
func (e *entry) IsNew() bool { return e.storedJSON == nil }

// IsEmpty reports whether the entry is new, and nothing was entered in it.
func (e *entry) IsEmpty() bool { return e.IsNew() && !e.IsChanged() }

func (e *entry) isKept() bool { return !e.IsRemoved && !e.IsEmpty() }

// HasProblems reports whether the entry, or any control in it, has a problem.
func (e *entry) HasProblems() bool {
	return len(e.Problems) > 0 || slices.ContainsFunc(e.Controls, (*control).hasProblems)
}

func (c *control) hasProblems() bool {
	return len(c.Problems) > 0 || slices.ContainsFunc(c.Entries, (*entry).HasProblems)
}

// valueAt returns the value at a dotted path below v, or nil. The empty path selects v.
func valueAt(v jsontext.Value, path string) jsontext.Value {
	if path == "" {
		return v
	}
	name, rest, _ := strings.Cut(path, ".")
	return valueAt(mcp.ObjectOrEmpty(v).Get(name), rest)
}

// withValueAt returns v with another value at a dotted path. A nil value is removed, and so are the objects that this leaves empty.
func withValueAt(v jsontext.Value, path string, value jsontext.Value) jsontext.Value {
	if path == "" {
		return value
	}
	name, rest, _ := strings.Cut(path, ".")
	object := mcp.ObjectOrEmpty(v)
	object = object.Set(name, withValueAt(object.Get(name), rest, value))
	if len(object) == 0 {
		return nil
	}
	return object.JSON()
}
