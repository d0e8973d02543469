package adminconsole

import (
	"slices"
	"strings"
	"sync"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// formSection is a group of fields of one kind that the console changes together. It only names the fields for people: their types,
// choices and defaults come from the schema. TestEveryFieldHasAForm fails if no section has a field.
type formSection struct {
	id                  string
	kind                manifest.Kind
	title, introduction string
	captions            []caption
	// isRare folds the section away on the resource's page.
	isRare bool
	// canCreate lets the section's form create a resource.
	canCreate bool
	// isInSentences shows what the resource does in the place of the section's values.
	isInSentences bool
	// appliesTo is nil if the section is of use for every resource of the kind.
	appliesTo func(manifest.Resource) bool
}

// caption names a field for people.
type caption struct {
	// path is relative to spec, as in `sallyport set`. The path of a column is relative to its entry, and empty for the entry's value.
	path, label string
	// hint is the field's description in the schema if it is empty.
	hint string
	// options has the words for the field's values. preset is the value that an absent field has, if the schema does not say so.
	options []option
	preset  string
	// isPresetPending, if it is set, reports whether an absent field is false instead of preset until an upgrade is finished.
	isPresetPending func(*wire.PendingUpgrade) bool
	picks           pickSource
	// durationIn is the member that holds a duration, for a field that is either a word or such an object, as onStale is.
	durationIn  string
	isMultiline bool
	isFile      bool
	// suggestsToken offers a random value, for a secret that the administrator has to invent.
	suggestsToken bool
	// columns are the fields of each entry of a list or a map, and noun is the word for one entry. Only a map has a keyLabel.
	columns        []caption
	noun, keyLabel string
}

// option is a value that can be chosen.
type option struct{ Value, Label string }

func input(path, label, hint string) caption { return caption{path: path, label: label, hint: hint} }

func listOf(path, label, hint, noun string, columns ...caption) caption {
	return caption{path: path, label: label, hint: hint, noun: noun, columns: columns}
}

func mapOf(path, label, hint, noun, keyLabel string, columns ...caption) caption {
	return caption{path: path, label: label, hint: hint, noun: noun, keyLabel: keyLabel, columns: columns}
}

// choosing takes pairs of a value and its label.
func (c caption) choosing(pairs ...string) caption {
	for pair := range slices.Chunk(pairs, 2) {
		c.options = append(c.options, option{pair[0], pair[1]})
	}
	return c
}

func (c caption) byDefault(value string) caption {
	c.preset = value
	return c
}

func (c caption) trueByDefaultUnless(isPending func(*wire.PendingUpgrade) bool) caption {
	c.isPresetPending = isPending
	return c.byDefault("true")
}

func (c caption) picking(source pickSource) caption {
	c.picks = source
	return c
}

func (c caption) multiline() caption {
	c.isMultiline = true
	return c
}

func (c caption) file() caption {
	c.isFile = true
	return c
}

// formSections returns all sections, in the order in which pages show them.
var formSections = sync.OnceValue(func() []formSection {
	all := slices.Concat(
		ofKind(manifest.KindUpstream, slices.Concat(credentialSections(), []formSection{restSection()}, serverSections())),
		ofKind(manifest.KindIdentityProvider, providerSections()),
		ofKind(manifest.KindCluster, clusterSections()),
		ofKind(manifest.KindAgent, agentSections()),
		ofKind(manifest.KindTeam, teamSections()),
		ofKind(manifest.KindToolset, toolsetSections()),
		ofKind(manifest.KindPolicy, policySections()),
		ofKind(manifest.KindRole, roleSections()),
		ofKind(manifest.KindRedaction, redactionSections()),
		ofKind(manifest.KindCheck, checkSections()),
	)
	for _, k := range manifest.Kinds() {
		all = append(all, formSection{
			id: strings.ToLower(string(k)) + "-labels", kind: k, title: "Description and labels", isRare: true,
			captions: []caption{
				input("metadata.description", "Description", ""),
				mapOf("metadata.labels", "Labels", "Lists can be filtered and sorted by labels, and rules can refer to them.", "label", "Name",
					input("", "Value", "")),
			},
		})
	}
	return all
})

func ofKind(k manifest.Kind, sections []formSection) []formSection {
	for i := range sections {
		sections[i].kind = k
	}
	return sections
}

func findSection(id string) (formSection, bool) {
	i := slices.IndexFunc(formSections(), func(s formSection) bool { return s.id == id })
	if i < 0 {
		return formSection{}, false
	}
	return formSections()[i], true
}

// captionsOf returns the captions in all sections of a kind, or of all kinds if k is empty.
func captionsOf(k manifest.Kind) (captions []caption) {
	for _, s := range formSections() {
		if k == "" || s.kind == k {
			captions = append(captions, s.captions...)
		}
	}
	return captions
}

// findCaption returns the caption of the field at path, or else that of the closest field around it.
func findCaption(k manifest.Kind, path string) (found caption, ok bool) {
	for _, c := range captionsOf(k) {
		if isWithin(path, c.path) && len(c.path) > len(found.path) {
			found, ok = c, true
		}
	}
	return found, ok
}

// isWithin reports whether a dotted path is outer, or lies below it.
func isWithin(path, outer string) bool { return strings.HasPrefix(path+".", outer+".") }

// limitCaptions names the fields of a manifest.Limits. prefix ends with a dot, or is empty.
func limitCaptions(prefix string) []caption {
	return []caption{
		input(prefix+"perMinute", "Calls per minute", ""),
		input(prefix+"clusterWide", "Count the calls per minute across all nodes", "Otherwise each node allows that many."),
		input(prefix+"atOnce", "Calls at the same time", ""),
		input(prefix+"perDay", "Calls per day", ""),
	}
}

func privateCACaption() caption {
	return input("caCert", "Certificate of a private CA", "In PEM. It is trusted besides the usual authorities.").multiline()
}

func insecureCaption() caption {
	return input("insecure", "Allow plain http to another machine", "Anybody on the network can then read what is sent.")
}

func onStaleCaption(hint string) caption {
	c := input("onStale", "While a node is cut off from the cluster",
		"Enter `refuse`, or how long the node keeps serving calls, such as `10m`. Only owners may lengthen that time. "+hint)
	c.durationIn = "serve"
	return c
}

func parametersCaption(path, label, hint string) caption {
	return mapOf(path, label, hint, "parameter", "Parameter", input("", "Value", ""))
}

func clientAuthCaption(prefix string) caption {
	return input(prefix+"clientAuth", "How the client proves who it is", "Choose one only if the authorization server demands it.").choosing(
		"client_secret_basic", "With its secret in a header (client_secret_basic)",
		"client_secret_post", "With its secret in the form (client_secret_post)",
		"private_key_jwt", "With its private key (private_key_jwt)", "none", "Not at all, as a public client")
}

// clientKeyCaptions names the fields of an OAuth client that signs with a private key.
func clientKeyCaptions(prefix string) []caption {
	return []caption{
		input(prefix+"privateKey", "Private key", "In PEM. It replaces the client secret.").multiline(),
		input(prefix+"keyID", "Key id", "The id under which the key is registered."),
		input(prefix+"certificate", "Certificate of the key", "In PEM. Some vendors, such as Microsoft, know a key by its certificate.").
			multiline(),
		input(prefix+"algorithm", "Signature algorithm", "The default depends on the key."),
		input(prefix+"assertionAudience", "Audience of the signed proof", "").
			choosing("endpoint", "The endpoint that receives it", "issuer", "The issuer"),
	}
}

func reuseCaption(prefix string) caption {
	return input(prefix+"reuse", "If a refresh token is used twice", "What the vendor then does: `strict`, `grace: 30s`, `overlapping` "+
		"or `non-rotating`. The default is `strict`, except for some well-known vendors.")
}
