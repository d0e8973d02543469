package browsertest

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/net/html"
)

// Page is a response whose body has been read into Source.
type Page struct {
	*http.Response
	Source string
}

// Next returns the target of a redirect, or of a Refresh header with any delay. It returns "" if the page has neither.
func (p *Page) Next() string {
	if p.StatusCode/100 == 3 {
		return p.Header.Get("Location")
	}
	_, address, _ := strings.Cut(p.Header.Get("Refresh"), "url=")
	return address
}

var immediateRefresh = regexp.MustCompile(`^0; ?url=(.*)$`)

// ImmediateRefresh returns the target of a Refresh header without a delay, or "" if the page has none.
func (p *Page) ImmediateRefresh() string {
	if match := immediateRefresh.FindStringSubmatch(p.Header.Get("Refresh")); match != nil {
		return match[1]
	}
	return ""
}

// Form is an HTML form, with its attributes as the page gives them.
type Form struct {
	Method, Action string
	Hidden         url.Values // the inputs of type hidden
	Inputs         url.Values // the inputs of all types, including unchecked boxes
	Buttons        []string   // the value of each button
	Targets        []string   // the formaction of each button that has one
	Values         url.Values // what a browser sends if nobody touches the form
}

// Fill returns the hidden fields together with the filled values, which take precedence.
func (f Form) Fill(filled url.Values) url.Values {
	values := url.Values{}
	maps.Copy(values, f.Hidden)
	maps.Copy(values, filled)
	return values
}

// Forms returns the forms in a page's source. An input or a button belongs to the last form that begins before it.
func Forms(source string) ([]Form, error) {
	root, err := html.Parse(strings.NewReader(source))
	if err != nil {
		return nil, err
	}
	var forms []Form
	for n := range root.Descendants() {
		if n.Type != html.ElementNode {
			continue
		}
		if n.Data == "form" {
			forms = append(forms, Form{
				Method: Attribute(n, "method"), Action: Attribute(n, "action"), Hidden: url.Values{}, Inputs: url.Values{}, Values: url.Values{},
			})
		} else if len(forms) > 0 {
			forms[len(forms)-1].addControl(n)
		}
	}
	return forms, nil
}

func (f *Form) addControl(n *html.Node) {
	name, value := Attribute(n, "name"), Attribute(n, "value")
	switch n.Data {
	case "button":
		f.Buttons = append(f.Buttons, value)
		if target := Attribute(n, "formaction"); target != "" {
			f.Targets = append(f.Targets, target)
		}
	case "input":
		f.Inputs.Set(name, value)
		kind := Attribute(n, "type")
		if kind == "hidden" {
			f.Hidden.Set(name, value)
		}
		if kind != "checkbox" && kind != "radio" {
			f.Values.Add(name, value)
		} else if hasAttribute(n, "checked") && name != "" {
			f.Values.Add(name, cmp.Or(value, "on"))
		}
	case "textarea":
		f.Values.Set(name, "")
		if n.FirstChild != nil {
			f.Values.Set(name, n.FirstChild.Data)
		}
	case "option":
		menu := Attribute(n.Parent, "name")
		if n.Parent.Data == "select" && (hasAttribute(n, "selected") || !f.Values.Has(menu)) {
			f.Values.Set(menu, value)
		}
	}
}

func hasAttribute(n *html.Node, name string) bool {
	return slices.ContainsFunc(n.Attr, func(a html.Attribute) bool { return a.Key == name })
}

// FormWithButton returns the first form in a page's source that is posted by a button with the given value.
func FormWithButton(source, button string) (Form, error) {
	forms, err := Forms(source)
	if err != nil {
		return Form{}, err
	}
	for _, form := range forms {
		if form.Method == "post" && slices.Contains(form.Buttons, button) {
			return form, nil
		}
	}
	return Form{}, fmt.Errorf("the page has no button %s", button)
}

// Attribute returns the value of an element's attribute, or "" if it is missing.
func Attribute(n *html.Node, name string) string {
	for _, a := range n.Attr {
		if a.Key == name {
			return a.Val
		}
	}
	return ""
}
