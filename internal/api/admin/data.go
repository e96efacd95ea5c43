package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/entitydata"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/entity/export"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
)

const (
	callConvert    = "convert/1" // conversion → []keeper.Exported; to a host of the type
	convertTimeout = 20 * time.Second
)

// conversion asks for the JSON form of stored rows.
type conversion struct {
	Type sharding.TypeName `cbor:"0,keyasint"`
	Rows []keeper.Stored   `cbor:"1,keyasint"`
}

// dataCluster implements entitydata.Cluster.
type dataCluster struct {
	Entities
	cluster *entityCluster
	kinds   map[sharding.TypeName]sharding.Kind // of the types in the file whose kind is compiled in
}

func newDataService(c Config, cluster *entityCluster) entitydata.Service {
	d := &dataCluster{Entities: c.Entities, cluster: cluster, kinds: map[sharding.TypeName]sharding.Kind{}}
	for _, t := range c.File.Types {
		if kind, ok := c.Kinds[t.Entity]; ok {
			d.kinds[sharding.TypeName(t.Name)] = kind
		}
	}
	c.Mux.Handle(callConvert, rpc.Decoded(d.serveConvert))
	return entitydata.Service{Cluster: d, Backups: c.Cuts, Lists: c.Lists, Now: c.Now, RecordPurges: c.Purges.Record}
}

// Convert converts here if this node has the kind, and otherwise on the first host that answers.
func (d *dataCluster) Convert(ctx context.Context, t sharding.TypeName, rows []keeper.Stored) (
	[]keeper.Exported, error,
) {
	request := conversion{t, rows}
	hosts, _ := d.cluster.Hosts(t)
	if slices.Contains(hosts, d.cluster.self) {
		return d.convert(request)
	}
	err := errors.New("there is none")
	for _, host := range hosts {
		var converted []keeper.Exported
		asking, cancel := context.WithTimeout(ctx, convertTimeout)
		err = d.cluster.calls.Query(asking, host, callConvert, request, &converted)
		if cancel(); err == nil || rpc.HasKind(err, problem.NotDurable) {
			return converted, err
		}
	}
	return nil, &problem.Error{
		Kind:   problem.Unavailable,
		Detail: fmt.Sprintf("no node that hosts type %s converts its states: %v", t, err),
		Hint:   "see drover cluster members, then export again, through a node that hosts the type",
	}
}

func (d *dataCluster) convert(c conversion) ([]keeper.Exported, error) {
	if kind, ok := d.kinds[c.Type]; ok {
		if convert := export.ConverterOf(kind); convert != nil {
			return convert(c.Rows)
		}
	}
	return nil, dataplane.NotDurable(c.Type)
}

func (d *dataCluster) serveConvert(_ context.Context, _ transport.Peer, c conversion) ([]byte, error) {
	converted, err := d.convert(c)
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(converted)
}

// States returns the service behind the routes for stored states.
func (a *entityAPI) States() entitydata.Service { return a.data }

// CheckData implements entitydata.Cluster.
func (d *dataCluster) CheckData(t sharding.TypeName) error { return d.CheckStored(t) }
