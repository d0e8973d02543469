package openapi

import (
	"errors"
	"fmt"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// checkSpelling refuses a value if a simpler one gives the same request. Outside JSON, "7", 7 and ["7"] all arrive as 7, so a forbid
// against one of them would miss the others wherever a schema allows several. The error continues a sentence about the argument.
func (a *argument) checkSpelling(value jsontext.Value) error {
	if a.encoding.style == styleJSON {
		return nil
	}
	switch value.Kind() {
	case '"':
		return a.checkString(value)
	case '[':
		return a.checkList(mcp.ArrayOrEmpty(value))
	}
	return nil
}

func (a *argument) checkString(value jsontext.Value) error {
	if a.types == typeString {
		return nil
	}
	text := scalarText(value)
	if spellsLiteral(text, a.types) {
		return errors.New("is a number or a boolean in quotes: write it without them")
	}
	isJoined := !a.encoding.isExploded || !a.place.hasPairs()
	if delimiter := a.encoding.style.delimiter(); isJoined && a.types.has(typeArray|typeObject) && strings.Contains(text, delimiter) {
		return fmt.Errorf("contains %q, at which the API would split it: write the parts as a list or an object", delimiter)
	}
	return nil
}

func (a *argument) checkList(elements []jsontext.Value) error {
	for _, element := range elements {
		got := typeOf(element)
		if !a.elementTypes.has(got) {
			return fmt.Errorf("must have elements of the type %s", strings.Join(a.elementTypes.names(), " or "))
		}
		if !got.has(typeScalar) {
			continue
		}
		text := scalarText(element)
		if got == typeString && spellsLiteral(text, a.elementTypes) {
			return errors.New("contains a number or a boolean in quotes: write it without them")
		}
		isLikeScalar := len(elements) == 1 && a.encoding.style != styleDeepObject // which sends an index
		if isLikeScalar && a.types.has(typeString) && !a.types.has(got) {
			return errors.New("is a list of one element: write that element as a string, without the list")
		}
		if isLikeScalar && (a.types.has(typeString) || spellsLiteral(text, a.types)) {
			return errors.New("is a list of one element: write that element without the list")
		}
	}
	return nil
}

// spellsLiteral reports whether a text is a JSON number or boolean that has one of some types.
func spellsLiteral(text string, types typeSet) bool {
	literals := types & (typeNumber | typeBoolean)
	return literals != 0 && text != "" && literals.has(typeOf(text)) && text == strings.TrimSpace(text) && jsontext.Value(text).IsValid()
}
