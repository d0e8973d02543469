// Package move defines the headers by which a node tells `sallyport connect`, or a forwarding node, what may go to another node.
package move

import "net/http"

const (
	// HeaderNotServed marks the refusal of a node that is stale or stopping, and has sent nothing of the request to the upstream. The error
	// code alone does not prove that, because an upstream can send any code.
	HeaderNotServed = "Sallyport-Not-Served"
	// HeaderWantScope turns a HEAD request to an MCP endpoint into the question of what the client may move. HeaderScope has the answer.
	HeaderWantScope, HeaderScope = "Sallyport-Want-Movable", "Sallyport-Movable"
	// HeaderCutOff accompanies that answer if the node has lost the leader. Under an onStale allowance, it is ready nonetheless.
	HeaderCutOff = "Sallyport-Cut-Off"
)

// Scope is the part of a client's traffic that can move to another node without a loss of state.
type Scope string

const (
	// Unknown means that the node has not answered. Nodes up to 0.6.0 refuse the question.
	Unknown Scope = ""
	// Nothing means that the client has state which other nodes may not reach.
	Nothing Scope = "nothing"
	// Calls means that an open stream should stay. It comes directly from the upstream, which may drop messages while the stream reopens.
	Calls Scope = "calls"
	// All means that streams must move with the calls, because a node feeds them from the upstream sessions that those calls open.
	All Scope = "all"
)

// AllowsMove reports whether the client may send its next call to another node.
func (s Scope) AllowsMove() bool { return s == Calls || s == All }

// IsQuestion reports whether a request asks for its client's Scope.
func IsQuestion(r *http.Request) bool {
	return r.Method == http.MethodHead && r.Header.Get(HeaderWantScope) != ""
}

// ScopeOf returns the answer in a node's response.
func ScopeOf(resp *http.Response) Scope { return Scope(resp.Header.Get(HeaderScope)) }
