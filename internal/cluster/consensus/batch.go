package consensus

import "github.com/hashicorp/raft"

// maxMessageBytes limits the size of the entries in one message to a follower. raft limits only their number: 512 large
// entries would delay the heartbeats behind them, and may not fit on a nearly full disk. A lower limit costs the
// follower more fsyncs.
const maxMessageBytes = 2 << 20

// countEntriesFittingMessage returns how many of the entries fit in one message, at least one.
func countEntriesFittingMessage(entries []*raft.Log) int {
	size := 0
	for i, l := range entries {
		if size += len(l.Data) + len(l.Extensions); size > maxMessageBytes && i > 0 {
			return i
		}
	}
	return len(entries)
}

// appendInBatches sends the entries of req in as many messages as necessary. Afterwards req has
// only the last of these batches.
func appendInBatches(p raft.AppendPipeline, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	for n := countEntriesFittingMessage(req.Entries); n < len(req.Entries); n = countEntriesFittingMessage(req.Entries) {
		batch := *req
		batch.Entries = req.Entries[:n]
		if _, err := p.AppendEntries(&batch, new(raft.AppendEntriesResponse)); err != nil {
			return nil, err
		}
		last := req.Entries[n-1]
		req.PrevLogEntry, req.PrevLogTerm, req.Entries = last.Index, last.Term, req.Entries[n:]
	}
	return p.AppendEntries(req, resp)
}
