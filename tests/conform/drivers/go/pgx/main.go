// Reads the shop of cases/support/sql.py with pgx, which prepares each statement and takes results as binary. Its argument is
// the URL.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
)

type sale struct {
	ID      int64
	Item    *string
	Price   *float64
	Sold    *time.Time
	Tags    []string
	Address map[string]any
	Raw     []byte
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	conn := must(pgx.Connect(ctx, os.Args[1]))
	found := map[string]any{}
	const sales = "SELECT id, item, price, sold, tags, address, raw FROM sales WHERE id < $1 AND sold > $2 AND country = ANY ($3) ORDER BY id"
	modes := []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeExec, pgx.QueryExecModeSimpleProtocol}
	for _, mode := range modes {
		rows := must(conn.Query(ctx, sales, mode, 100, time.Date(2026, 2, 1, 0, 0, 0, 0, time.UTC), []string{"CZ", "DE"}))
		found[mode.String()] = must(pgx.CollectRows(rows, pgx.RowToStructByPos[sale]))
	}
	batch, counts := &pgx.Batch{}, make([]int64, 2)
	for n, table := range []string{"sales", "customers"} {
		batch.Queue("SELECT count(*) FROM "+table+" WHERE id >= $1", 10).QueryRow(func(row pgx.Row) error { return row.Scan(&counts[n]) })
	}
	transaction := must(conn.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}))
	must(0, transaction.SendBatch(ctx, batch).Close())
	must(0, transaction.Commit(ctx))
	must(0, conn.Ping(ctx))
	found["batch"] = counts
	must(0, json.NewEncoder(os.Stdout).Encode(found))
}
