package wire

import "github.com/sallyport-gateway/sallyport/node/approval"

// PathApprovals is the path of the requests for approval. No token can approve a call or read its arguments.
const PathApprovals = "/v1/approvals"

// CallApproval describes a request that users approve one tool call.
type CallApproval approval.Summary
