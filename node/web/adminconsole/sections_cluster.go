package adminconsole

import "github.com/sallyport-gateway/sallyport/api/wire"

func clusterSections() []formSection {
	return []formSection{{
		id: "approvals", title: "Approvals",
		captions: []caption{
			input("approvalWebhook", "Webhook for requests", "The URL of a chat webhook, such as Slack's, that announces requests for approval."),
			input("approvalWait", "Time that a call waits", ""),
		},
	}, {
		id: "networks", title: "Private networks",
		captions: []caption{input("networks", "Address ranges", "Such as `10.0.0.0/8`. "+
			"The gateway may contact these private addresses when a server or an app names one, as in OAuth discovery.")},
	}, {
		id: "addresses", title: "Addresses", isRare: true,
		captions: []caption{
			input("publicURL", "Public URL", "Where people reach the gateway. After a change, sign-ins fail until you register "+
				"the new redirect URI at each provider, and hosts of stdio servers need the new address too."),
			input("mcpURL", "Second URL for apps", ""),
			input("allowedOrigins", "Origins of web apps", ""),
		},
	}, {
		id: "apps", title: "Apps and their tokens", isRare: true,
		captions: []caption{
			input("registration", "Let apps register themselves", "Cursor, Gemini CLI and OpenCode need this."),
			input("clientDocuments", "Let apps identify themselves by a URL",
				"These are Client ID Metadata Documents. Untick this if nodes cannot reach the internet.").byDefault("true"),
			input("accessTokenLifetime", "Lifetime of access tokens", ""),
		},
	}, {
		id: "protection", title: "Limits on operators", isRare: true,
		captions: []caption{
			input("protectedLabels", "Protected labels", ""),
			input("protectedUsers", "Operators cannot get tokens that act for people", "").
				trueByDefaultUnless((*wire.PendingUpgrade).LacksProtectedUsers),
		},
	}, {
		id: "outages", title: "Outages", isRare: true,
		captions: []caption{onStaleCaption("This does not cover servers that hold personal data, or have a setting of their own.")},
	}, {
		id: "audit", title: "Audit log", isRare: true,
		captions: []caption{input("auditCopies", "Keep a copy of every node's audit log on each voter",
			"Untick this only if you export the log. A node's records then go with its disk.").byDefault("true")},
	}, {
		id: "vault", title: "Secrets in Vault", isRare: true,
		captions: []caption{mapOf("secretPaths", "Permitted paths",
			"A server may read its secrets only from its paths. Only owners may change them.",
			"server", "Server", input("", "Paths in Vault", ""))},
	}, {
		id: "methods", title: "Non-standard MCP methods", isRare: true,
		captions: []caption{mapOf("methods", "Forwarded methods", "A policy must also permit each method by name.",
			"server", "Server", input("", "Methods", ""))},
	}, {
		id: "pods", title: "Kubernetes pods", isRare: true,
		captions: []caption{
			input("podVoters", "Voters that may join as pods", ""),
			input("podRegions", "Regions in which other pods may join", ""),
		},
	}}
}
