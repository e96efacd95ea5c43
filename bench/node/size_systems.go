package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	goclient "github.com/droverhq/drover/client"
	"github.com/droverhq/drover/sharding"
)

func (b *testbed) typeScriptBoard() (string, error) {
	return httpKeys(b.serve(nil, "node", filepath.Join(b.root, "bench", "node", "boards", "board.mjs")))
}

func (b *testbed) pythonBoard() (string, error) {
	return httpKeys(b.serve(nil, "python3", "-B", filepath.Join(b.root, "bench", "node", "boards", "board.py")))
}

// boardCluster is three nodes with a type for each kind of board. The type named counter is a kv.
type boardCluster struct {
	droverCluster
	services servers
}

func (b *testbed) startBoardCluster() (*boardCluster, error) {
	const shards, storage = 12, "persistence = \"embedded\"\nstandby = 2\nmin_replicas = 2"
	typeScript, err := b.typeScriptBoard()
	if err != nil {
		return nil, err
	}
	python, err := b.pythonBoard()
	if err != nil {
		return nil, err
	}
	c := &boardCluster{services: slices.Clone(b.servers), droverCluster: droverCluster{
		program: b.program, shards: shards, entity: `entity = "kv"`, config: []string{storage},
		options: &goclient.Config{},
	}}
	for name, entity := range map[string]string{
		"map": `entity = "map"`, "collection": `entity = "collection"`, "typescript": typeScript, "python": python,
	} {
		c.others += shards
		c.config = append(c.config, fmt.Sprintf("[[type]]\nname = %q\nshards = %d", name, shards), entity, storage,
			`strategy = "builtin:leastshard"`, `place = "eager"`)
	}
	return c, b.deploy(c)
}

func (b *testbed) deploy(d deployment) error {
	dir, err := os.MkdirTemp(b.dir, "cluster")
	if err != nil {
		return err
	}
	b.closers = append(b.closers, func() error { d.stop(); return nil })
	if err := d.start(dir); err != nil {
		return err
	}
	return await(settle, d.healthy)
}

// side calls a type through the Go client, which adds idempotency keys. fill names the command that adds cards.
func (c *boardCluster) side(name string, t sharding.TypeName, fill string, message func(cardMove) string) *boardSide {
	ctx := context.Background()
	return &boardSide{
		name: name, healthy: c.healthy,
		cpu: func() time.Duration { return c.processorTime() + c.services.processorTime() },
		fill: func(id string, cards map[string]card) error {
			return c.client.Call(ctx, t, id, map[string]any{fill: cards}, nil)
		},
		call: func(b *boardSide, _, board int) error {
			return c.client.Call(ctx, t, b.ids[board], json.RawMessage(message(randomMove(b.cards))), nil)
		},
	}
}

func (c *boardCluster) sides() (all []*boardSide) {
	add := func(s *boardSide, deltas bool, target map[int]bound) {
		s.deltas, s.target = deltas, target
		all = append(all, s)
	}
	compiledIn, service := map[int]bound{4000: 2, 64_000: 2, 512_000: 2}, map[int]bound{64_000: 3, 512_000: 10}
	for _, command := range []string{"patch", "merge"} {
		add(c.side("kv "+command, "counter", "merge", func(m cardMove) string {
			return fmt.Sprintf(`{%q:{%q:{"column":%d}}}`, command, m.ID, m.Column)
		}), true, compiledIn)
	}
	add(c.side("Go map", "map", "fill", moveMessage), true, compiledIn)
	add(c.side("Go collection", "collection", "fill", moveMessage), false, compiledIn)
	add(c.side("TypeScript collection", "typescript", "fill", moveMessage), false, service)
	add(c.side("Python collection", "python", "fill", moveMessage), false, service)
	return all
}

// etcdBoards puts a whole value of the board's size, without reading it first.
func (b *testbed) etcdBoards() (*boardSide, error) {
	c := &etcdCluster{}
	call := func(b *boardSide, caller, board int) error {
		sized := *c
		sized.size = b.cards * cardBytes
		return sized.write(caller, board)
	}
	return &boardSide{name: "etcd", call: call, cpu: c.processorTime, healthy: c.healthy}, b.deploy(c)
}

// postgresBoards changes a jsonb document, and stores an idempotency key in the same statement.
func (b *testbed) postgresBoards() (*boardSide, error) {
	_, url, stop, err := startPostgres(settings{})
	if err != nil {
		return nil, err
	}
	b.closers = append(b.closers, stop)
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, fmt.Sprintf("%s&pool_max_conns=%d&statement_timeout=%d",
		url, postgresConnections, patient.Milliseconds()))
	if err != nil {
		return nil, err
	}
	b.closers = append(b.closers, func() error { pool.Close(); return nil })
	used := map[int]time.Duration{} // by process; one that has ended keeps its last value
	side := &boardSide{name: "PostgreSQL"}
	side.healthy = func() error {
		var pids []int
		err := pool.QueryRow(ctx, `SELECT array_agg(pid) FROM pg_stat_activity`).Scan(&pids)
		for _, pid := range pids {
			used[pid] = processorTimeOf(pid)
		}
		return err
	}
	side.cpu = func() (sum time.Duration) {
		for pid := range used {
			used[pid] = max(used[pid], processorTimeOf(pid))
			sum += used[pid]
		}
		return sum
	}
	side.fill = func(id string, cards map[string]card) error {
		_, err := pool.Exec(ctx, `INSERT INTO boards VALUES ($1, $2)
			ON CONFLICT (id) DO UPDATE SET cards = boards.cards || excluded.cards`, id, cards)
		return err
	}
	side.call = func(b *boardSide, _, board int) error {
		m := randomMove(b.cards)
		return pool.QueryRow(ctx, `WITH request AS (INSERT INTO requests VALUES ($1))
			UPDATE boards SET cards = jsonb_set(cards, ARRAY[$3::text, 'column'], to_jsonb($4::int))
			WHERE id = $2 RETURNING true`, rand.Text(), b.ids[board], m.ID, m.Column).Scan(new(bool))
	}
	_, err = pool.Exec(ctx, `CREATE TABLE boards (id text PRIMARY KEY, cards jsonb NOT NULL);
		CREATE TABLE requests (key text PRIMARY KEY)`)
	return side, err
}

// httpBoards calls a single server with a connection for each caller. A board's ID is appended to path.
func httpBoards(name, address, path string, processes servers) *boardSide {
	conns := &connections{address: address}
	return &boardSide{
		name: name, cpu: processes.processorTime,
		healthy: func() error { return conns.reconnect(boardCallers) },
		fill: func(id string, cards map[string]card) error {
			message, err := json.Marshal(map[string]any{"fill": cards})
			if err != nil {
				return err
			}
			return await(0, func() error { // the server may be starting
				_, err := send(http.MethodPost, address, path+id, string(message))
				return err
			})
		},
		call: func(b *boardSide, caller, board int) error {
			conn, err := conns.of(caller)
			if err != nil {
				return err
			}
			message := moveMessage(randomMove(b.cards))
			_, err = fmt.Fprintf(conn, "POST %s%s HTTP/1.1\r\nHost: %s\r\nIdempotency-Key: %s\r\n"+
				"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
				path, b.ids[board], address, rand.Text(), len(message), message)
			if err != nil {
				return err
			}
			return conn.answer()
		},
	}
}
