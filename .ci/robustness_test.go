// Scenarios that .ci/robustness adds to etcd's robustness suite. It compiles this file next to the suite's main_test.go.
package robustness

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"

	"go.etcd.io/etcd/tests/v3/framework/config"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/failpoint"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/scenarios"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
)

// The exploratory scenarios pick a failpoint at random, and never one in compaction. These have a fixed one.
func TestFailpoint(t *testing.T) { runAll(t, failpointScenarios()) }
func TestMixed(t *testing.T)     { runAll(t, mixedScenarios()) }

// These must fail validation.
func TestSeeded(t *testing.T) { runAll(t, seededScenarios()) }

// Prints the name of every scenario.
func TestList(t *testing.T) {
	list := func(test string, all []scenarios.TestScenario) {
		for _, s := range all {
			fmt.Printf("scenario: %s/%s\n", test, s.Name)
		}
	}
	fmt.Println("scenario: TestProtocol")
	list("TestRobustnessRegression", scenarios.Regression(t))
	list("TestFailpoint", failpointScenarios())
	list("TestMixed", mixedScenarios())
	list("TestSeeded", seededScenarios())
	list("TestRobustnessExploratory", scenarios.Exploratory(t))
}

func runAll(t *testing.T, all []scenarios.TestScenario) {
	testRunner.BeforeTest(t)
	for _, s := range all {
		t.Run(s.Name, func(t *testing.T) {
			s.Cluster.Logger = zaptest.NewLogger(t)
			cluster := start(t, &s.Cluster)
			require.NoError(t, failpoint.Validate(cluster, s.Failpoint, s.Profile))
			testRobustness(t.Context(), t, s.Cluster.Logger, s, cluster)
		})
	}
}

func start(t *testing.T, c *e2e.EtcdProcessClusterConfig) *e2e.EtcdProcessCluster {
	cluster, err := e2e.NewEtcdProcessCluster(t.Context(), t, e2e.WithConfig(c))
	require.NoError(t, err)
	t.Cleanup(func() { forcestopCluster(cluster) })
	return cluster
}

// Three members under Kubernetes traffic, with frequent snapshots and small compaction batches.
func scenario(f failpoint.Failpoint, options ...e2e.EPClusterOption) scenarios.TestScenario {
	defaults := []e2e.EPClusterOption{
		e2e.WithGoFailEnabled(true),
		e2e.WithIsPeerTLS(true),
		e2e.WithPeerProxy(true),
		e2e.WithSnapshotCount(10),
		e2e.WithSnapshotCatchUpEntries(10),
		e2e.WithCompactionBatchLimit(10),
		e2e.WithWatchProcessNotifyInterval(100 * time.Millisecond),
	}
	return scenarios.TestScenario{
		Name:      f.Name(),
		Failpoint: f,
		Cluster:   *e2e.NewConfig(slices.Concat(defaults, options)...),
		Traffic:   traffic.Kubernetes,
		Profile: traffic.Profile{
			KeyValue:   &traffic.KeyValueMedium,
			Watch:      &traffic.WatchDefault,
			Compaction: &traffic.CompactionDefault,
		},
	}
}

// A single member has no peer to recover from. Without compaction traffic, only the failpoint's trigger compacts.
func singleMember(f failpoint.Failpoint, options ...e2e.EPClusterOption) scenarios.TestScenario {
	s := scenario(f, append(options, e2e.WithClusterSize(1), e2e.WithPeerProxy(false))...)
	s.Profile.Compaction = nil
	return s
}

func failpointScenarios() (all []scenarios.TestScenario) {
	for _, f := range []failpoint.Failpoint{
		failpoint.BeforeCommitPanic, failpoint.AfterCommitPanic,
		failpoint.BackendBeforePreCommitHookPanic, failpoint.BackendAfterPreCommitHookPanic,
		failpoint.BackendBeforeStartDBTxnPanic, failpoint.BackendAfterStartDBTxnPanic,
		failpoint.BackendBeforeWritebackBufPanic, failpoint.BackendAfterWritebackBufPanic,
		failpoint.DefragBeforeCopyPanic, failpoint.DefragBeforeRenamePanic,
		failpoint.CompactBeforeCommitScheduledCompactPanic,
		failpoint.CompactBeforeCommitBatchPanic, failpoint.CompactAfterCommitBatchPanic,
		failpoint.CompactBeforeSetFinishedCompactPanic, failpoint.CompactAfterSetFinishedCompactPanic,
	} {
		all = append(all, singleMember(f))
	}
	for _, f := range []failpoint.Failpoint{
		failpoint.RaftBeforeSavePanic, failpoint.RaftAfterSavePanic,
		failpoint.RaftBeforeLeaderSendPanic, failpoint.RaftBeforeFollowerSendPanic,
		failpoint.RaftBeforeSaveSnapPanic, failpoint.RaftAfterSaveSnapPanic,
		failpoint.RaftBeforeApplySnapPanic, failpoint.RaftAfterApplySnapPanic, failpoint.ApplyBeforeOpenSnapshot,
		failpoint.SleepBeforeSendWatchResponse,
	} {
		all = append(all, scenario(f))
	}
	// A member applies conf changes at startup only if no snapshot covers them.
	return append(all, scenario(failpoint.BeforeApplyOneConfChangeSleep, e2e.WithSnapshotCount(10000)))
}

// Members 0 and 1 form the majority. Member 2 runs the other server.
func mixedScenarios() (all []scenarios.TestScenario) {
	add := func(name string, version e2e.ClusterVersion, leader int, f failpoint.Failpoint) {
		s := scenario(f, e2e.WithVersion(version), e2e.WithInitialLeaderIndex(leader))
		s.Name = name
		all = append(all, s)
	}
	// The suite picks the member after the leader as the follower.
	add("VarveLeaderCrashes", e2e.QuorumLastVersion, 2, failpoint.RaftBeforeLeaderSendPanic)
	add("EtcdLeaderCrashes", e2e.MinorityLastVersion, 2, failpoint.RaftBeforeLeaderSendPanic)
	add("SnapshotFromEtcd", e2e.MinorityLastVersion, 2, failpoint.RaftAfterSaveSnapPanic)
	add("SnapshotFromVarve", e2e.QuorumLastVersion, 2, failpoint.RaftAfterSaveSnapPanic)
	return all
}

func seededScenarios() []scenarios.TestScenario {
	// Backend commits and snapshots would save the writes that the WAL loses.
	onlyWAL := func(c *e2e.EtcdProcessClusterConfig) {
		c.ServerConfig.BackendBatchInterval = time.Hour
		c.ServerConfig.SnapshotCount = 10000
	}
	// To reject a history, the checker tries every order of the concurrent and failed writes. With the usual eight
	// clients, it can run out of time.
	twoClients := traffic.KeyValueMedium
	twoClients.MemberClientCount, twoClients.ClusterClientCount = 1, 1
	earlyAck := singleMember(seededBug{name: "seededEarlyAck", crash: true}, onlyWAL)
	earlyAck.Profile.KeyValue = &twoClients
	return []scenarios.TestScenario{earlyAck, singleMember(seededBug{name: "seededDroppedEvent"})}
}

// Enables a bug for a second. Then it crashes the member, or disables the bug if there is no crash.
type seededBug struct {
	name  string
	crash bool
}

func (b seededBug) Name() string { return b.name }

func (b seededBug) Available(_ e2e.EtcdProcessClusterConfig, member e2e.EtcdProcess, _ traffic.Profile) bool {
	return member.Failpoints().Available(b.name)
}

func (b seededBug) Inject(
	ctx context.Context, t *testing.T, lg *zap.Logger, cluster *e2e.EtcdProcessCluster, base time.Time, ids identity.Provider,
) ([]report.ClientReport, error) {
	failpoints := cluster.Procs[0].Failpoints()
	if err := failpoints.SetupHTTP(ctx, b.name, "return"); err != nil {
		return nil, err
	}
	time.Sleep(time.Second)
	if !b.crash {
		return nil, failpoints.DeactivateHTTP(ctx, b.name)
	}
	// The suite watches until the highest revision that any client saw, and would wait forever for one that the crash has lost.
	// So stop the writes to learn that revision, and write past it after the restart.
	if err := failpoints.SetupHTTP(ctx, "raftBeforeSave", `sleep("1h")`); err != nil {
		return nil, err
	}
	endpoints := cluster.EndpointsGRPC()
	writer, err := client.NewRecordingClient(endpoints, ids, base)
	if err != nil {
		return nil, err
	}
	defer writer.Close()
	before, err := writer.Status(ctx, endpoints[0])
	if err != nil {
		return nil, err
	}
	if _, err := failpoint.KillFailpoint.Inject(ctx, t, lg, cluster, base, ids); err != nil {
		return nil, err
	}
	// Each client may have had a write that was saved and not yet applied.
	const inFlight = 16
	for {
		put, err := writer.Put(ctx, "filler", fmt.Sprint(ids.NewRequestID()))
		if err != nil || put.Header.Revision > before.Header.Revision+inFlight {
			return []report.ClientReport{writer.Report()}, err
		}
	}
}

// Varve and an etcd that was built with gofail must give the same responses.
func TestProtocol(t *testing.T) {
	testRunner.BeforeTest(t)
	for name, version := range map[string]e2e.ClusterVersion{"Varve": e2e.CurrentVersion, "etcd": e2e.LastVersion} {
		t.Run(name, func(t *testing.T) {
			member := start(t, e2e.NewConfig(
				e2e.WithClusterSize(1), e2e.WithVersion(version), e2e.WithGoFailEnabled(true),
				e2e.WithEnvVars(map[string]string{"GOFAIL_FAILPOINTS": `defragBeforeCopy=sleep("1ms")`}),
			)).Procs[0]
			call := func(method, path, body string, status int) string {
				t.Helper()
				url := fmt.Sprintf("http://127.0.0.1:%d/%s", member.Config().GoFailPort, path)
				request, err := http.NewRequest(method, url, strings.NewReader(body))
				require.NoError(t, err)
				request.Close = true
				response, err := http.DefaultClient.Do(request)
				require.NoError(t, err)
				defer response.Body.Close()
				text, err := io.ReadAll(response.Body)
				require.NoError(t, err)
				require.Equalf(t, status, response.StatusCode, "%s /%s: %s", method, path, text)
				return string(text)
			}
			require.Contains(t, call("GET", "", "", 200), "defragBeforeCopy=sleep(\"1ms\")\ndefragBeforeRename=\n")
			require.Equal(t, "0", call("GET", "defragBeforeCopy/count", "", 200))
			require.NoError(t, member.Etcdctl().Defragment(t.Context(), config.DefragOption{Timeout: time.Minute}))
			require.Equal(t, "1", call("GET", "defragBeforeCopy/count", "", 200))

			call("PUT", "failpoints", "defragBeforeCopy=sleep(2);defragBeforeRename=panic", 204)
			require.Equal(t, "sleep(2)\n", call("GET", "defragBeforeCopy", "", 200))
			require.Equal(t, "0", call("GET", "defragBeforeCopy/count", "", 200))
			call("DELETE", "defragBeforeRename", "", 204)
			require.NoError(t, member.Etcdctl().Defragment(t.Context(), config.DefragOption{Timeout: time.Minute}))

			call("DELETE", "defragBeforeRename", "", 400)
			call("GET", "defragBeforeRename", "", 404)
			call("GET", "defragBeforeRename/count", "", 500)
			call("GET", "unknown/count", "", 404)
			call("PUT", "unknown", "panic", 400)
			call("PUT", "defragBeforeRename", "explode", 400)
			call("PUT", "failpoints", "defragBeforeRename", 400)
			call("POST", "defragBeforeRename", "panic", 405)
		})
	}
}
