package admin

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// gossipKeys lists or changes the gossip keys. The audit log gets the id of a key, never the key.
func (f *Front) gossipKeys(
	ctx context.Context, r *server.Request, m *pb.GossipKeysRequest,
) (*pb.GossipKeysResponse, error) {
	change := cluster.KeyChange{Use: m.GetUse(), Remove: m.GetRemove()}
	c := service.ClusterChange{Action: changeFieldName(m), Name: change.Use + change.Remove}
	key, decodeErr := base64.StdEncoding.DecodeString(m.GetInstall())
	if m.GetInstall() != "" && decodeErr == nil {
		change.Install = key
		c.Name = cluster.KeyID(key)
	}

	var results []cluster.NodeKeys
	err := f.runAudited(ctx, r, c, func(ctx context.Context) error {
		council, err := f.newCouncil()
		switch {
		case err != nil:
		case decodeErr != nil:
			err = refusal.Bad("install", "malformed", "string", "16, 24 or 32 random bytes in base64")
		case m.GetLocal():
			err = council.Members.ChangeKeys(change)
			results = append(results, council.Keys())
		default:
			results, err = council.ChangeKeys(ctx, change)
		}
		return err
	})

	answer := new(pb.GossipKeysResponse)
	for _, k := range results {
		keys := &pb.GossipKeysResponse_NodeKeys{Node: k.Node, Ids: k.IDs}
		if k.Err != nil {
			keys.Error = k.Err.Error()
		}
		answer.Nodes = append(answer.Nodes, keys)
	}
	return answer, err
}

// fingerprintKeys lists or changes the fingerprint keys, with which nodes hash claims. Requests and responses contain
// only the ids of keys. This node generates a new key itself, and the other nodes receive it through replication.
func (f *Front) fingerprintKeys(
	ctx context.Context, r *server.Request, req *pb.FingerprintKeysRequest,
) (*pb.FingerprintKeysResponse, error) {
	c := service.ClusterChange{Action: changeFieldName(req), Name: req.GetUse() + req.GetDrop()}
	err := f.runAudited(ctx, r, c, func(ctx context.Context) error {
		limit, err := parseChangeTimeout(req.GetTimeout())
		if err != nil || c.Action == "" {
			return err
		}
		change, err := parseKeyChange(req)
		if err != nil {
			return err
		}
		change.EndRules = req.GetEndRules()
		if err := f.node.ChangeKeys(ctx, change, limit); !errors.Is(err, node.ErrEndsRules) {
			return err
		}

		// The node has records under the key, but their rules may all have been lifted or repeated.
		if err := f.refuseToEndRules(ctx, r); err != nil {
			return err
		}
		change.EndRules = true
		return f.node.ChangeKeys(ctx, change, limit)
	})
	if err != nil {
		return nil, err
	}

	// List the keys, with current counts of their records.
	f.node.Recount()
	m := &pb.FingerprintKeysResponse{}
	for _, k := range f.node.Keys() {
		key := &pb.FingerprintKey{Id: k.ID.String(), InUse: k.Primary, Records: uint64(k.Records)}
		if !k.LiveUntil.IsZero() {
			key.LiveUntil = timestamppb.New(k.LiveUntil)
		}
		m.Keys = append(m.Keys, key)
	}
	return m, nil
}

// maxNamedRules is how many rules the refusal to drop a key names, since clients limit the size of an error.
const maxNamedRules = 10

// refuseToEndRules returns an error that says which rules would end if the key that is not in use were dropped, or nil
// if none would.
func (f *Front) refuseToEndRules(ctx context.Context, r *server.Request) error {
	f.node.Recount()
	keys := f.node.Keys()
	key := keys[len(keys)-1]

	var ended []string
	for page, more := (&pb.BlocksRequest{Most: maxPageRecords}), true; more; more = page.GetBefore() != "" {
		list, err := f.listBlocks(ctx, r, page)
		if err != nil {
			return err
		}
		for _, e := range list.GetEntries() {
			id, _ := revocation.ParseFingerprint(e.GetId())
			if s, ok := f.node.Table().Standing(id, f.node.Now()); ok && s.KeyNumber == key.Number {
				ended = append(ended, fmt.Sprintf("%s (%s %s)", e.GetId(), s.Class, s.Shape))
			}
		}
		page.Before = list.GetNext()
	}

	if more := len(ended) - maxNamedRules; more > 0 {
		ended = append(ended[:maxNamedRules], fmt.Sprintf("%d more rules", more))
	}
	if key.Endless > 0 {
		ended = append(ended, fmt.Sprintf("%d records of logouts and Redis keys without an end", key.Endless))
	}
	if len(ended) == 0 {
		return nil
	}
	return &node.KeysError{Why: "dropping the key would end " + strings.Join(ended, ", ") + ". revokd blocks shows " +
		"the rules. Repeat those that should stay, and then drop the key with --end-rules. A rule whose claim values " +
		"are not in the audit log is listed even after that"}
}

func parseKeyChange(m *pb.FingerprintKeysRequest) (c node.KeyChange, err error) {
	id := func(field, text string) (revocation.KeyID, error) {
		v, err := strconv.ParseUint(text, 16, 64)
		if err != nil || len(text) != 16 || v == 0 {
			return 0, refusal.Bad(field, "malformed", "string", "the id of a key: 16 hex digits")
		}
		return revocation.KeyID(v), nil
	}

	switch change := m.GetChange().(type) {
	case *pb.FingerprintKeysRequest_Add:
		if !change.Add {
			return c, refusal.Bad("add", "malformed", "boolean", "true")
		}
		c.New = true
	case *pb.FingerprintKeysRequest_Use:
		c.Use, err = id("use", change.Use)
	case *pb.FingerprintKeysRequest_Drop:
		c.Drop, err = id("drop", change.Drop)
	}
	return c, err
}
