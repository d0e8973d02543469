package manifest

import (
	"fmt"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/timetext"
	"github.com/sallyport-gateway/sallyport/internal/yamltext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// End returns the time from which the rule no longer applies. It is zero if Until is empty or invalid.
func (r Rule) End() time.Time {
	end, _ := raftfsm.PolicyRule{Until: timetext.WithT(r.Until)}.End()
	return end
}

func (r Rule) validateEnd(at string, p *Problems) {
	const firstYear, lastYear = 1970, 9999 // Cedar writes years with four digits
	switch year := r.End().Year(); {
	case r.Until == "":
	case year < firstYear:
		p.add(at, "%.40q is neither a date, such as 2027-03-31, nor a time with its zone, such as 2027-03-31T18:00:00+02:00", r.Until)
	case year > lastYear:
		p.add(at, "is too far ahead: omit it for a rule without an end")
	}
}

// findEmptyEnds reports the rules of a decoded policy that have the field until without a value. A template with an unset variable would
// otherwise give access for ever.
func (c *Policy) findEmptyEnds(document *yamltext.Document) (p Problems) {
	var written struct {
		Spec struct {
			Allow []struct {
				Until jsontext.Value `json:"until"`
			} `json:"allow"`
		} `json:"spec"`
	}
	if err := document.Decode(&written); err != nil {
		return Problems{problemOf(err)}
	}
	for i, rule := range written.Spec.Allow {
		if len(rule.Until) > 0 && c.Spec.Allow[i].Until == "" {
			p.add(fmt.Sprintf("/spec/allow/%d/until", i), "is empty: give a date, or remove the field for a rule without an end")
		}
	}
	return p
}
