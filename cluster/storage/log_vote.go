package storage

import (
	"encoding/binary"
	"errors"
)

// The Raft library stores a vote in two writes: its term, and then its candidate. A crash between them would pair the new term with the
// previous candidate, whose request in that term would then count as a repetition, and be granted without a check of its log
// (hashicorp/raft issue 661).
//
// Log therefore holds the term back until the candidate is stored, so that the vote takes effect with one write: that of its term. A crash
// before it pairs the new candidate with the previous term. That pair grants nothing, because Raft has stored its current term before it
// votes, and ignores requests of earlier terms. The keys and values are those of the library, so every release reads them.
const (
	voteTermKey      = "LastVoteTerm"
	voteCandidateKey = "LastVoteCand"
)

// SetUint64 implements raft.StableStore. The term of a vote is stored only with its candidate.
func (s *Log) SetUint64(k []byte, v uint64) error {
	value := binary.BigEndian.AppendUint64(nil, v)
	if string(k) == voteTermKey {
		s.heldVoteTerm = value
		return nil
	}
	return s.setValue(k, value)
}

// Set implements raft.StableStore.
func (s *Log) Set(k, v []byte) error {
	if string(k) == voteCandidateKey {
		return s.storeVote(v)
	}
	return s.setValue(k, v)
}

func (s *Log) storeVote(candidate []byte) error {
	term := s.heldVoteTerm
	s.heldVoteTerm = nil
	if term == nil { // if the library changes its order, a term that is held back would never be stored
		return errors.New("store a Raft vote: its candidate has arrived before its term")
	}
	if err := s.setValue([]byte(voteCandidateKey), candidate); err != nil {
		return err
	}
	return s.setValue([]byte(voteTermKey), term)
}
