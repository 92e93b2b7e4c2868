package server

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// A node learns of a change within one poll, is not sent an unchanged table, and keeps polling after errors.
func TestUserPollerFetchesChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, err := (*grants.Table)(nil).Change(grants.Change{User: grants.User{Name: "alice"}})
		require.NoError(t, err)
		var mu sync.Mutex // guards what follows, and table
		var away error
		asked, whole := 0, 0
		f := newUserPoller(rpc.NewGuard(nil, nil), slog.New(slog.DiscardHandler), func(ctx context.Context, request *pb.UsersRequest) (*pb.UsersResponse, error) {
			mu.Lock()
			defer mu.Unlock()
			asked++
			if away != nil {
				return nil, away
			}
			if request.Have != nil && request.GetHave() == table.Version() {
				return &pb.UsersResponse{Version: table.Version()}, nil
			}
			whole++
			return wire.Users(table), nil
		})
		ctx, cancel := context.WithCancel(t.Context())
		over := make(chan struct{})
		go func() {
			defer close(over)
			f.run(ctx)
		}()
		synctest.Wait()
		require.NotNil(t, f.guard.Users().User("alice"))
		time.Sleep(10*usersPollInterval + time.Millisecond)
		synctest.Wait()
		mu.Lock()
		require.Equal(t, 12, asked, "the second request confirms the table")
		require.Equal(t, 1, whole)
		table, err = table.Change(grants.Change{Seen: 1, User: grants.User{Name: "bob"}})
		require.NoError(t, err)
		away = errors.New("away")
		mu.Unlock()
		time.Sleep(5 * usersPollInterval)
		require.Nil(t, f.guard.Users().User("bob"))
		mu.Lock()
		away = nil
		mu.Unlock()
		time.Sleep(usersRetryInterval)
		synctest.Wait()
		require.NotNil(t, f.guard.Users().User("bob"))
		require.Equal(t, 2, whole)
		cancel()
		<-over
	})
}

// A forced coordinator has lost its last changes, and has reached the same version number with different ones.
func TestUserPollerResyncsAfterForcedCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answers := make(chan *grants.Table)
		f := newUserPoller(rpc.NewGuard(nil, nil), slog.New(slog.DiscardHandler), func(ctx context.Context, request *pb.UsersRequest) (*pb.UsersResponse, error) {
			var table *grants.Table
			select {
			case table = <-answers:
			case <-ctx.Done():
			}
			if table == nil {
				return nil, errors.New("away")
			}
			if request.Have != nil && request.GetHave() == table.Version() {
				return &pb.UsersResponse{Version: table.Version()}, nil
			}
			return wire.Users(table), nil
		})
		ctx, cancel := context.WithCancel(t.Context())
		go f.run(ctx)
		for _, name := range []string{"alice", "", "carol"} {
			var table *grants.Table
			if name != "" {
				var err error
				table, err = grants.NewTable(1, []grants.User{{Name: name}})
				require.NoError(t, err)
			}
			answers <- table
		}
		synctest.Wait()
		require.NotNil(t, f.guard.Users().User("carol"))
		cancel()
	})
}
