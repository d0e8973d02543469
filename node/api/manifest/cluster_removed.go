package manifest

import (
	"encoding/json"
	"slices"
)

// RemovedBy returns the sorted names of the settings that s has and next lacks. An entry of a map is a setting of its own, such as
// secretPaths.crm. A list is one value.
func (s ClusterSpec) RemovedBy(next ClusterSpec) []string {
	removed := missingFields("", s.fields(), next.fields())
	slices.Sort(removed)
	return removed
}

func (s ClusterSpec) fields() (fields map[string]any) {
	if s.ApprovalWebhook.Given() {
		s.ApprovalWebhook = StoredSecret() // the forms of a secret have different members
	}
	text, _ := json.Marshal(s) // a spec that was decoded can be encoded
	_ = json.Unmarshal(text, &fields)
	return fields
}

func missingFields(prefix string, before, after map[string]any) (missing []string) {
	for name, value := range before {
		switch kept := after[name].(type) {
		case nil:
			missing = append(missing, prefix+name)
		case map[string]any:
			entries, _ := value.(map[string]any)
			missing = append(missing, missingFields(prefix+name+".", entries, kept)...)
		}
	}
	return missing
}
