package adminconsole

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

func policySections() []formSection {
	return []formSection{{
		id: "allow", title: "Rules", canCreate: true, isInSentences: true,
		introduction: "Each rule lets the callers that it names use the tools that it names.",
		appliesTo:    func(r manifest.Resource) bool { return len(r.(*manifest.Policy).Spec.Allow) > 0 },
		captions: []caption{listOf("allow", "Rules", "A rule needs at least one caller, and one tool, prompt or resource.", "rule",
			slices.Concat(ruleCaptions(), []caption{
				input("hostedDomain", "Google Workspace domain", "Needed with everyone at Google, who would otherwise be every Google account."),
				claimsCaption("claims", "Only workloads with these claims", "Such as `ref` with `refs/heads/main`. Other rules may permit more."),
				argumentsCaption("arguments", "Limits on arguments",
					"This rule permits only calls with each of these arguments, within its limits. Other rules may permit more."),
				input("approval.by", "Needs approval by", "A role, or `user` to have the agent's user confirm each call.").picking(pickRoles),
				argumentsCaption("approval.unless", "No approval within these limits", "A call skips approval if all of these arguments fit."),
			})...)},
	}, {
		id: "deny", title: "Exceptions", canCreate: true, isInSentences: true,
		introduction: "Each exception denies the callers that it names the tools that it names, whatever other rules permit.",
		appliesTo:    func(r manifest.Resource) bool { return len(r.(*manifest.Policy).Spec.Deny) > 0 },
		captions: []caption{listOf("deny", "Exceptions", "An exception needs at least one caller, and one tool, prompt or resource.", "exception",
			slices.Concat([]caption{input("everyone", "All people and agents", "Also those who come later.")}, ruleCaptions(),
				[]caption{
					claimsCaption("unlessClaims", "Unless a workload has these claims", "People and gateway tokens have none, and are denied."),
					argumentsCaption("unless", "Unless the arguments are within these limits",
						"The exception then denies only calls that lack one of these arguments, or exceed its limits."),
				},
				afterCaptions())...)},
	}, {
		id: "trial", title: "Trial",
		captions: []caption{input("shadow", "Only report what the policy would decide", "The audit log shows it, and no call is affected.")},
	}}
}

func ruleCaptions() []caption {
	return []caption{
		input("groups", "Groups", "").picking(pickGroups),
		input("users", "People", "").picking(pickPeople),
		input("agents", "Agents", "").picking(pickAgents),
		input("roles", "Roles", "").picking(pickRoles),
		input("everyoneAt", "Everyone who signs in at", "That includes guests, and anybody who can register there.").picking(pickProviders),
		input("tools", "Tools", "As SERVER/TOOL, where `*` matches anything."),
		input("prompts", "Prompts", "As SERVER/PROMPT."),
		input("resources", "Resources", "As SERVER/URI."),
		input("until", "Last day", "Such as `2027-03-31`, in UTC, or a time with its zone."),
	}
}

// afterCaptions names the fields of an exception that applies only after an earlier call.
func afterCaptions() []caption {
	return []caption{
		input("after.tools", "Only after these tools", "The exception then applies only once the same caller has used one. As SERVER/TOOL."),
		input("after.prompts", "Or after these prompts", "As SERVER/PROMPT."),
		input("after.resources", "Or after these resources", "As SERVER/URI."),
		input("after.within", "For how long afterwards", "Such as `1h`, from `10s` to `7d`."),
		input("approval.by", "Instead of refusing, ask",
			"Only after an earlier call. A role, or `user` for the agent's user.").picking(pickRoles),
		argumentsCaption("approval.unless", "No approval within these limits", "A call skips approval if all of these arguments fit."),
	}
}

func argumentsCaption(path, label, hint string) caption {
	return mapOf(path, label, hint, "argument", "Name of the argument",
		input("min", "At least", ""),
		input("max", "At most", "Only whole numbers pass, unless a limit has a decimal point, as in `99.50`."),
		input("in", "One of", ""),
		input("like", "Like", "A pattern in which `*` matches anything."),
		input("claim", "Equal to the workload's claim", "Such as `repository`."))
}

func claimsCaption(path, label, hint string) caption {
	return mapOf(path, label, hint, "claim", "Name of the claim", input("", "Value", ""))
}

// scopeCaptions names the fields that select the calls to which a redaction or a check applies.
func scopeCaptions() []caption {
	return []caption{
		input("upstreams", "Servers", "Choose none for all servers.").picking(pickServers),
		input("tools", "Only these tools", "Names or patterns, such as `get_*`."),
		input("agents", "Only these agents", "Without agents and groups, this applies to everybody.").picking(pickAgents),
		input("groups", "Only these groups", "This then applies to the calls of their members.").picking(pickGroups),
	}
}

func directionCaption(hint string) caption {
	return input("of", "Where to look", hint).choosing("results", "In the server's answers", "arguments", "In what callers send")
}

func redactionSections() []formSection {
	return []formSection{{
		id: "redaction", title: "Effect", canCreate: true, isInSentences: true,
		introduction: "A redaction hides secrets or personal data before a model or a server sees it.",
		captions: slices.Concat([]caption{
			input("classes", "Data to hide", "These are found in plain text and in JSON.").choosing(
				"secret", "Passwords, keys and tokens", "card", "Payment card numbers", "email", "Email addresses", "iban", "Bank accounts (IBAN)",
				"national-id", "National id numbers", "phone", "Phone numbers"),
			input("action", "What to do with it", "The rest of the message stays as it is, unless the call is refused.").choosing(
				"mask", "Replace it with a label, such as [email]", "hash", "Replace it with a code that stays the same", "remove", "Remove it",
				"refuse", "Refuse the call"),
			directionCaption("To cover both directions, add a second redaction."),
		}, scopeCaptions(), []caption{
			input("fields", "JSON fields to hide as well", "Such as `$..ssn`. With any of these, answers in plain text are withheld."),
			listOf("patterns", "Patterns of your own", "For data such as customer numbers.", "pattern",
				input("name", "Label", "It replaces each match."), input("expression", "Regular expression", "In the syntax RE2.")),
		}),
	}}
}

func checkSections() []formSection {
	return []formSection{{
		id: "check", title: "Effect", canCreate: true, isInSentences: true,
		introduction: "A check sends arguments or results to a service of yours, which can deny the call.",
		captions: slices.Concat([]caption{
			input("url", "URL of the service", ""),
			directionCaption("To cover both directions, add a second check."),
		}, scopeCaptions(), []caption{
			input("approver", "Approver", "The role that approves a call if the service asks for that, or `user` for the agent's user. "+
				"Without one, such a call is denied.").picking(pickRoles),
			input("shadow", "Only report what the service decides", "The audit log shows it, and no call is affected."),
		}),
	}, {
		id: "check-service", title: "Connection to the service",
		captions: []caption{
			input("timeout", "Time to wait for the decision", ""),
			input("onError", "While the service is down", "Other failures always deny the call.").
				choosing("deny", "Deny calls", "allow", "Allow calls"),
			privateCACaption(),
			insecureCaption(),
		},
	}}
}
