package raftnet

import (
	"errors"

	"github.com/hashicorp/raft"
)

// Raft has no setting that keeps a voter from campaigning, so the transport drops its requests for votes.

var errMayNotCampaign = errors.New("this node does not campaign until the cluster has confirmed its history")

// RequestPreVote implements raft.WithPreVote.
func (t *Transport) RequestPreVote(
	id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	if !t.MayCampaign() {
		return errMayNotCampaign
	}
	return t.NetworkTransport.RequestPreVote(id, target, args, resp)
}

// RequestVote implements raft.Transport. A transfer of leadership skips the pre-vote.
func (t *Transport) RequestVote(
	id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	if !t.MayCampaign() {
		return errMayNotCampaign
	}
	return t.NetworkTransport.RequestVote(id, target, args, resp)
}
