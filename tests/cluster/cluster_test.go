package main

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// A whole cluster is started, proved and ended only on request: it needs root and some minutes.
func TestClusterKeepsItsPromises(t *testing.T) {
	if os.Getenv("QUORUMAIL_CLUSTER_TEST") == "" {
		t.Skip("set QUORUMAIL_CLUSTER_TEST=1 to start a real cluster")
	}
	const name, network = "selftest", "10.219"
	defer func() {
		if err := command([]string{"down", "--name", name}); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat("/sys/class/net/" + name + "0"); err == nil {
			t.Error("`down` left a network link")
		}
		if _, err := os.Stat(stateRoot + "/" + name); err == nil {
			t.Error("`down` left its state")
		}
	}()
	for _, args := range [][]string{
		{"up", "--name", name, "--network", network},
		{"up", "--name", name}, // changes nothing
		{"selftest", "--name", name},
	} {
		if err := command(args); err != nil {
			t.Fatal(err)
		}
	}
}

// The machines of a cluster are this program again, and under `go test` this program is the test.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && slices.Contains([]string{"machine", "housekeeping", "policies"}, os.Args[1]) {
		main()
		return
	}
	os.Exit(m.Run())
}

func TestFlagsAndArgumentsComeInAnyOrder(t *testing.T) {
	for _, args := range [][]string{
		{"node", "stop", "node-a", "--hard", "--name", "x"},
		{"--name", "x", "node", "stop", "--hard", "node-a"},
	} {
		o, rest, err := parse(args)
		if err != nil || o.name != "x" || !o.hard || !slices.Equal(rest, []string{"node", "stop", "node-a"}) {
			t.Errorf("%v gives %+v %v %v", args, o, rest, err)
		}
	}
	_, rest, err := parse([]string{"node", "exec", "node-a", "--", "ls", "-l"})
	if err != nil || !slices.Equal(rest, []string{"node", "exec", "node-a", "ls", "-l"}) {
		t.Errorf("gives %v %v", rest, err)
	}
}

func TestAnotherClusterNameIsNoPath(t *testing.T) {
	for _, name := range []string{"", "../etc", "a/b", "averyverylongname", "9x"} {
		if _, _, err := parse([]string{"down", "--name", name}); err == nil {
			t.Errorf("%q is taken as a name", name)
		}
	}
}

func TestAProcessIsKnownByItsStart(t *testing.T) {
	p, err := identify(os.Getpid())
	if err != nil || !p.alive() {
		t.Fatalf("%+v %v", p, err)
	}
	p.Start++
	if p.alive() {
		t.Error("a process with the same id is taken for one that ended")
	}
}

func TestVersionIsThatOfGoMod(t *testing.T) {
	version, err := kubernetesVersion("tools/kubernetes")
	if err != nil || len(version) != 3 || version[0][0] != 'v' {
		t.Errorf("%v %v", version, err)
	}
}

// letIn is what the rules for pods of node-a let in to 10.0.0.1, the only one that the policies with these specs, in the
// namespace mail, may select. It is closed to everything else; nil: it is open.
func letIn(t *testing.T, specs ...string) []string {
	t.Helper()
	var pods []policyPod
	for _, p := range [][]any{
		{"mail", "node", "node-a", "10.0.0.1", "Running"},
		{"mail", "node", "node-b", "10.0.0.2", "Running"},
		{"mail", "node", "node-a", "10.0.0.3", "Succeeded"},
		{"watch", "node", "node-a", "10.0.0.4", "Running"},
		{"watch", "prometheus", "node-a", "10.0.0.5", "Running"},
	} {
		text := fmt.Sprintf(`{"metadata": {"namespace": %q, "labels": {"app": %q}}, "spec": {"nodeName": %q, "containers": [
			{"ports": [{"name": "imap", "protocol": "TCP", "containerPort": 2143}]}]}, "status": {"podIP": %q, "phase": %q}}`, p...)
		var pod policyPod
		if err := json.Unmarshal([]byte(text), &pod); err != nil {
			t.Fatal(err)
		}
		pods = append(pods, pod)
	}
	var policies []networkPolicy
	for _, spec := range specs {
		var policy networkPolicy
		if err := json.Unmarshal([]byte(`{"metadata": {"namespace": "mail"}, "spec": `+spec+`}`), &policy); err != nil {
			t.Fatal(err)
		}
		policies = append(policies, policy)
	}
	namespaces := map[string]map[string]string{"mail": {"team": "mail"}, "watch": {"team": "watch"}}
	rules := strings.Split(policyRules("node-a", policies, pods, namespaces), "\n")
	rules = rules[3 : len(rules)-2] // without what is the same for all
	if len(rules) == 0 {
		return nil
	}
	const own, rest = "-A FORWARD -d 10.0.0.1 -s 10.0.0.1 -j ACCEPT", "-A FORWARD -d 10.0.0.1 -j DROP"
	if rules[0] != own || rules[len(rules)-1] != rest {
		t.Fatalf("no rules for one pod alone: %q", rules)
	}
	found := []string{}
	for _, rule := range rules[1 : len(rules)-1] {
		found = append(found, strings.TrimSuffix(strings.TrimPrefix(rule, "-A FORWARD -d 10.0.0.1 "), " -j ACCEPT"))
	}
	return found
}

func TestAPolicyLetsInWhomItNames(t *testing.T) {
	for _, c := range []struct {
		ingress string
		want    []string
	}{
		{``, []string{}},
		{`{}`, []string{"-s 0.0.0.0/0"}},
		{`{"ports": [{"port": 2525, "protocol": "TCP"}, {"port": "imap", "protocol": "TCP"}, {"port": "pop", "protocol": "TCP"}]}`,
			[]string{"-s 0.0.0.0/0 -p tcp --dport 2525", "-s 0.0.0.0/0 -p tcp --dport 2143"}},
		{`{"ports": [{"protocol": "UDP"}, {"port": 3000, "endPort": 3009, "protocol": "UDP"}]}`,
			[]string{"-s 0.0.0.0/0 -p udp", "-s 0.0.0.0/0 -p udp --dport 3000:3009"}},
		{`{"from": [{"podSelector": {"matchLabels": {"app": "node"}}}], "ports": [{"port": 9444, "protocol": "TCP"}]}`,
			[]string{"-s 10.0.0.1 -p tcp --dport 9444", "-s 10.0.0.2 -p tcp --dport 9444"}},
		{`{"from": [{"namespaceSelector": {"matchLabels": {"team": "watch"}}}]}`, []string{"-s 10.0.0.4", "-s 10.0.0.5"}},
		{`{"from": [{"namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "prometheus"}}}]}`, []string{"-s 10.0.0.5"}},
		{`{"from": [{"namespaceSelector": {"matchLabels": {"team": "nobody"}}}]}`, []string{}},
		{`{"from": [{"namespaceSelector": {"matchExpressions": [{"key": "team", "operator": "NotIn", "values": ["mail"]}]},
			"podSelector": {"matchExpressions": [{"key": "app", "operator": "In", "values": ["node"]}, {"key": "app", "operator": "Exists"}]}}]}`,
			[]string{"-s 10.0.0.4"}},
		{`{"from": [{"ipBlock": {"cidr": "192.0.2.0/24", "except": ["192.0.2.0/26", "192.0.2.128/25"]}}]}`, []string{"-s 192.0.2.64/26"}},
		{`{"from": [{"ipBlock": {"cidr": "192.0.2.0/24", "except": ["192.0.0.0/16"]}}, {"ipBlock": {"cidr": "::/0"}}]}`, []string{}},
	} {
		spec := `{"podSelector": {"matchLabels": {"app": "node"}}, "policyTypes": ["Ingress"], "ingress": [` + c.ingress + `]}`
		if found := letIn(t, spec); found == nil || !slices.Equal(found, c.want) {
			t.Errorf("%s lets in %q, not %q", c.ingress, found, c.want)
		}
	}
}

func TestPoliciesUniteAndOthersCloseNothing(t *testing.T) {
	one := `{"podSelector": {}, "policyTypes": ["Ingress"], "ingress": [{"ports": [{"port": 1, "protocol": "TCP"}]}]}`
	two := `{"podSelector": {}, "policyTypes": ["Ingress", "Egress"], "ingress": [{"ports": [{"port": 2, "protocol": "TCP"}]}]}`
	if found := letIn(t, one, two); !slices.Equal(found, []string{"-s 0.0.0.0/0 -p tcp --dport 1", "-s 0.0.0.0/0 -p tcp --dport 2"}) {
		t.Errorf("both let in %q", found)
	}
	other := `{"podSelector": {"matchLabels": {"app": "other"}}, "policyTypes": ["Ingress"]}`
	if found := letIn(t, other, `{"podSelector": {}, "policyTypes": ["Egress"]}`); found != nil {
		t.Errorf("nothing is closed, but only %q is let in", found)
	}
}

func TestOnlyRequestedExtrasAreBuilt(t *testing.T) {
	requested, err := parseExtras("versitygw")
	if err != nil || skipped("versitygw", requested) || skipped("etcd", requested) || !skipped("certmanager", requested) {
		t.Errorf("requested %v, error %v", requested, err)
	}
	if _, err := parseExtras("versitygw,etcd"); err == nil {
		t.Error("an unknown extra was accepted")
	}
}

func TestCondaInstallsTheKubernetesMinorVersionOfGoMod(t *testing.T) {
	version, err := kubernetesVersion("tools/kubernetes")
	if err != nil {
		t.Fatal(err)
	}
	for _, tool := range tools {
		for _, pkg := range tool.conda {
			if tool.folder == "kubernetes" && !strings.Contains(pkg, "="+version[1]+"."+version[2]+".") {
				t.Errorf("%s does not match %s", pkg, version[0])
			}
		}
	}
}
