package mcp

// These response headers are not part of MCP. `sallyport host` sends them to the gateway.
const (
	// HeaderPingAfter asks for a ping in the session after so many seconds. Its fresh assertion keeps the caller's process.
	HeaderPingAfter = "Sallyport-Ping-After"
	// HeaderStateLost marks the error which tells a session that its process has ended. The request has not run, and can be repeated.
	HeaderStateLost = "Sallyport-State-Lost"
	// HeaderServerFailing marks the errors of a server whose installation or every start fails.
	HeaderServerFailing = "Sallyport-Server-Failing"
	// HeaderInstalling marks a response that waits until the server's package is installed.
	HeaderInstalling = "Sallyport-Installing"
)
