package raftfsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/fxamacker/cbor/v2"

	"github.com/sallyport-gateway/sallyport/internal/format"
)

// MaxCommandBytes is the size limit of a command in the Raft log.
const MaxCommandBytes = 1 << 20

// maxBytes returns the size limit of a command's log entry. PutKeyring needs more because it holds a wrapped copy for every node.
func maxBytes(c Command) int {
	if _, ok := c.(*PutKeyring); ok {
		return maxKeyringBytes + MaxCommandBytes/4
	}
	return MaxCommandBytes
}

const commandVersion = 2

// headBytes is the length of the header before the CBOR payload: version, command type (big endian) and request id.
const headBytes = 1 + 2 + len(RequestID{})

// hasAuthor is set in the command type if the header is followed by the author's length in one byte, and then the author. Versions below
// AuthorLevel refuse such an entry as an unknown type.
const hasAuthor = 1 << 15

// logEntry is a decoded entry of the Raft log.
type logEntry struct {
	command Command
	id      RequestID
	author  string
}

// RequestID identifies a write, so that a retry is not applied twice. The zero value disables deduplication.
type RequestID [16]byte

// codec holds the CBOR modes (RFC 8949). Encoding is deterministic, and decoding rejects ambiguous input.
type codec struct {
	enc cbor.UserBufferEncMode
	dec cbor.DecMode
}

func newCodec() (codec, error) {
	enc, err := cbor.CoreDetEncOptions().UserBufferEncMode()
	if err != nil {
		return codec{}, fmt.Errorf("prepare CBOR encoding: %w", err)
	}
	dec, err := cbor.DecOptions{
		DupMapKey:         cbor.DupMapKeyEnforcedAPF,
		IndefLength:       cbor.IndefLengthForbidden,
		TagsMd:            cbor.TagsForbidden,
		UTF8:              cbor.UTF8RejectInvalid,
		ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
		MaxNestedLevels:   8,
		MaxArrayElements:  1 << 16,
		MaxMapPairs:       1 << 12,
	}.DecMode()
	if err != nil {
		return codec{}, fmt.Errorf("prepare CBOR decoding: %w", err)
	}
	return codec{enc: enc, dec: dec}, nil
}

// Encode returns the log entry for a command and its request id. It rejects commands that replicas could not decode, such as those with
// invalid UTF-8, because such an entry would stop every replica.
func Encode(c Command, id RequestID) ([]byte, error) { return EncodeBy(c, id, "") }

// EncodeBy is Encode for a command that the admin token with the id author requested. If that token is revoked when the entry is applied,
// the result is ErrAuthorRevoked. An author other than "" needs AuthorLevel.
func EncodeBy(c Command, id RequestID, author string) ([]byte, error) {
	if len(author) > math.MaxUint8 {
		return nil, fmt.Errorf("%w: the id of the command's author has more than %d bytes", ErrInvalid, math.MaxUint8)
	}
	typ := uint16(typeOf(c))
	if author != "" {
		typ |= hasAuthor
	}
	m, err := newCodec()
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	out.WriteByte(commandVersion)
	out.Write(binary.BigEndian.AppendUint16(nil, typ))
	out.Write(id[:])
	if author != "" {
		out.WriteByte(byte(len(author)))
		out.WriteString(author)
	}
	payloadStart := out.Len()
	if err := m.enc.MarshalToBuffer(c, &out); err != nil {
		return nil, fmt.Errorf("encode command %T: %w", c, err)
	}
	if out.Len() > maxBytes(c) {
		return nil, fmt.Errorf("command %T is too large: %d bytes, and the limit for a log entry is %d", c, out.Len(), maxBytes(c))
	}
	_, err = nestedCommands(c)
	if err = cmp.Or(err, m.dec.Unmarshal(out.Bytes()[payloadStart:], newCommand(typeOf(c)))); err != nil {
		return nil, fmt.Errorf("command %T cannot be decoded after encoding: %w: %w", c, ErrInvalid, err)
	}
	return out.Bytes(), nil
}

// Decode parses the output of Encode. The caller must already have verified the integrity of data, so every error wraps format.ErrVersion.
func Decode(data []byte) (Command, error) {
	m, err := newCodec()
	if err != nil {
		return nil, err
	}
	e, err := m.decode(data)
	return e.command, err
}

// EntryKind returns the name of the type of a log entry's command, such as "PutAgent", without decoding it.
func EntryKind(data []byte) string {
	if t := entryType(data); newCommand(t) != nil {
		return commands[t].name
	}
	return "unknown"
}

// entryType returns 0 if data is too short for a header.
func entryType(data []byte) commandType {
	if len(data) < headBytes {
		return 0
	}
	return commandType(binary.BigEndian.Uint16(data[1:]) &^ hasAuthor)
}

// IsRevocation reports whether a log entry is a Revoke, without decoding it.
func IsRevocation(data []byte) bool { return isEntryOf[*Revoke](data) }

func isEntryOf[C Command](data []byte) bool {
	var c C
	return entryType(data) == typeOf(c)
}

// decode parses a log entry. It also checks the steps of a change, so that a step of a later version stops the replica like any command.
func (m codec) decode(data []byte) (logEntry, error) {
	e, err := m.decodeEntry(data)
	if err == nil {
		_, err = nestedCommands(e.command)
	}
	return e, err
}

func (m codec) decodeEntry(data []byte) (logEntry, error) {
	const what = "the command"
	if len(data) < headBytes {
		return logEntry{}, format.Later(what, fmt.Sprintf("it has %d bytes", len(data)))
	}
	typ, payload := binary.BigEndian.Uint16(data[1:]), data[headBytes:]
	e := logEntry{command: newCommand(commandType(typ &^ hasAuthor)), id: RequestID(data[3:headBytes])}
	if len(data) > maxBytes(e.command) {
		return logEntry{}, format.Later(what, fmt.Sprintf("it has %d bytes", len(data)))
	}
	if err := format.Check(what, int(data[0]), commandVersion); err != nil {
		return logEntry{}, err
	}
	if e.command == nil {
		return logEntry{}, format.Later(what, fmt.Sprintf("its type is %d", typ))
	}
	if typ&hasAuthor != 0 {
		if len(payload) == 0 || payload[0] == 0 || len(payload) <= int(payload[0]) {
			return logEntry{}, format.Later(what, "its author is empty or truncated")
		}
		end := 1 + int(payload[0])
		e.author, payload = string(payload[1:end]), payload[end:]
	}
	if err := m.dec.Unmarshal(payload, e.command); err != nil {
		return logEntry{}, format.Later(what, fmt.Sprintf("its type is %d; %v", typ, err))
	}
	return e, nil
}
