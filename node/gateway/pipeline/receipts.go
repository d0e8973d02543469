package pipeline

// receipts is the encrypted part of the event ids of /mcp. Package aggregate defines its content.
type receipts struct {
	Lists []byte `json:"l"`
}

// SealReceipts encrypts the description of the lists that a client has, for that client's session.
func (s Sealer) SealReceipts(req *Request, lists []byte) (string, error) {
	return seal(s, req.Identity(req.Upstream), "receipts", req.Client.SessionName, receipts{lists}, false)
}

// OpenReceipts undoes SealReceipts.
func (s Sealer) OpenReceipts(req *Request, text string) ([]byte, error) {
	opened, err := open[receipts](s, req.Identity(req.Upstream), "receipts", req.Client.SessionName, text)
	return opened.Lists, err
}
