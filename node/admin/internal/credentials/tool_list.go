package credentials

// ListedTool is a tool as an upstream has just listed it.
type ListedTool struct {
	Name        string `json:"name"`
	Description string `json:"description,omitempty"`
	ReadOnly    bool   `json:"readOnly,omitempty"`
	Destructive bool   `json:"destructive,omitempty"`
}

// RefusedListError is the failure of Config.ListTools if the upstream or its token endpoint has given a reason.
type RefusedListError struct {
	Err error
	// Refusal is that of the list's audit record. It is not part of the message, because not every administrator may read it.
	Refusal string
}

func (e *RefusedListError) Error() string { return e.Err.Error() }
