/** Tests of the real kubectl and Helm, and of `muster kubectl`, against the in-memory agent. */
import { afterAll, describe, expect, test } from "bun:test";
import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { MusterClient } from "../../src/client/muster-client.ts";
import { KubernetesApi, missingKubernetesClients } from "../kubernetes-clients.ts";
import { createMemoryNode } from "../memory-node.ts";
import { isLong } from "../rounds.ts";
import { deadlineMs, waitFor } from "../wait-for.ts";
import { musterCommand } from "./muster-command.ts";

const missing = missingKubernetesClients();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const node = await createMemoryNode();
const client = new MusterClient(node.socketPath);
const api = new KubernetesApi(node.socketPath);
const timeout = `--timeout=${deadlineMs}ms`;
const inspect = (name: string, namespace = "default") => client.inspect({ namespace, name });
afterAll(async () => {
  await api.close();
  await node.close();
  expect(api.log).toEqual([]);
});

const manifest = (value: string): string => `
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: web, env: [{name: A, value: ${value}}]}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web}
spec: {podSelector: {matchLabels: {app: web}}, ingress: [{from: [{ipBlock: {cidr: 10.0.0.0/8}}]}]}
`;

describe.skipIf(missing.length > 0)("kubectl", () => {
  test("a second apply changes nothing, and repeats the warning", async () => {
    for (const result of ["created", "unchanged"]) {
      const { out, errors } = await api.run("kubectl apply -f -", manifest("one"));
      expect(out, errors).toContain(`deployment.apps/web ${result}`);
      expect(errors).toMatch(/Warning: networkpolicy\/web: .*ipBlock/i);
    }
    await api.kubectl(`rollout status deployment/web ${timeout}`);
  });

  test("exec passes input, output and the exit code", async () => {
    const input = "0123456789".repeat(300_000);
    const { code, out, errors } = await api.run("kubectl exec -i deployment/web -- cat-and-exit 3", input);
    expect([code, out === input], errors).toEqual([3, true]);
    expect((await api.run("kubectl exec web-0 -- absent")).errors).toContain("absent");
  });

  test("auth names the caller, and answers a review in protobuf", async () => {
    expect(await api.kubectl("auth whoami")).toMatch(/root\n.*muster:operator/);
    expect(await api.kubectl("auth can-i delete pods")).toBe("yes\n");
  });

  test.skipIf(!isLong)(
    "a reader that outlasts the command and kubectl's next ping gets all output",
    async () => {
      const ran = await api.run("sh", "kubectl exec web-0 -- flood 2000000 | { sleep 12; wc -c; }");
      expect(ran).toEqual({ code: 0, out: "2000000\n", errors: "" });
    },
  );

  test.skipIf(!isLong)("deleting a Pod that cannot start gives a new Pod", async () => {
    await api.kubectl("create deployment broken --image=absent");
    await api.kubectl(`wait pod/broken-0 --for=create ${timeout}`);
    const uid = () => api.kubectl("get pod broken-0 -o jsonpath={.metadata.uid}");
    await api.kubectl(`wait pod/broken-0 --for=condition=PodScheduled ${timeout}`);
    const before = await uid();
    await api.kubectl("delete pod broken-0");
    expect(await uid()).not.toBe(before);
    await api.kubectl("delete deployment broken");
  });

  test.skipIf(!isLong)("logs takes its options", async () => {
    expect(await api.kubectl("logs web-0 --since=100000h --limit-bytes=3")).toBe("hel");
    expect(await api.kubectl("logs deployment/web --tail=1 --timestamps")).toMatch(/^\S+Z oops \S+\n$/);
    expect(await api.kubectl("logs web-0 --since-time=2200-01-01T00:00:00Z")).toBe("");
    expect((await api.run("kubectl logs web-0 --previous")).code).toBe(1);
    const logs = api.start("kubectl logs -f web-0");
    await logs.printed(/hello/);
    await logs.stop();
  });

  test.skipIf(!isLong)("logs -f ends when its Pod or Job has finished", async () => {
    await api.kubectl("run once --image=job --restart=Never --command -- flood 4");
    expect(await api.kubectl("logs -f once")).toBe("xxx\n");
    await api.kubectl("create job batch --image=job -- flood 3");
    await api.kubectl(`wait job/batch --for=condition=Complete ${timeout}`);
    expect(await api.kubectl("logs -f job/batch")).toBe("xx\n");
    await api.kubectl("delete pod/once job/batch");
  });

  test.skipIf(!isLong)("deleting a replica's Pod gives a new instance", async () => {
    const [before] = (await inspect("web")).replicas;
    expect(await api.run("kubectl delete pod web-0 --force")).toMatchObject({
      code: 0,
      errors: expect.stringContaining("its own terminationGracePeriodSeconds"),
    });
    expect((await inspect("web")).replicas.map(({ promise }) => promise)).not.toContain(before?.promise);
    await api.kubectl(`wait pod/web-0 --for=condition=Ready ${timeout}`);
  });

  test.skipIf(!isLong)("diff shows only the change, and rollout undo reverts it", async () => {
    expect(await api.kubectl("diff -f -", manifest("one"))).toBe("");
    const { out } = await api.run("kubectl diff -f -", manifest("two"));
    expect(out.match(/(?<=^[+-] +)\w+/gm)).toEqual(["generation", "generation", "value", "value"]);
    await api.kubectl("apply --server-side -f -", manifest("two"));
    await api.kubectl(`rollout status deployment/web ${timeout}`);
    await api.kubectl("rollout undo deployment/web");
    await api.kubectl("scale deployment/web --current-replicas=1 --replicas=2");
    await api.kubectl("replace -f -", await api.kubectl("get deployment/web -o yaml"));
    expect((await inspect("web")).spec).toMatchObject({
      replicas: 2,
      template: { containers: [{ env: { A: "one" } }] },
    });
  });

  test.skipIf(!isLong)(
    "a deployment without an object is scaled, restarted and deleted, but not edited",
    async () => {
      await node.muster("run web --name plain --wait");
      await api.kubectl("scale deployment/plain --replicas=2");

      await api.kubectl("rollout restart deployment/plain");
      expect(await inspect("plain")).toMatchObject({ desired: 2, rollout: { former: [{ version: 1 }] } });
      expect((await api.run("kubectl set image deployment/plain *=job")).errors).toContain("muster apply");
      await api.kubectl("delete deployment/plain");
      expect(await api.kubectl("get deployments -o name")).not.toContain("plain");
    },
  );

  test.skipIf(!isLong)(
    "drain evicts the Pods once their budget allows it, and uncordon opens the node",
    async () => {
      const { node: name } = await client.self();
      await api.kubectl("create pdb web --selector=app=web --min-available=100%");
      await api.kubectl(`rollout status deployment/web ${timeout}`);
      const { code, errors } = await api.run(`kubectl drain ${name} --timeout=2s`);
      expect([code, errors]).toEqual([1, expect.stringContaining("disruption budget")]);
      await api.kubectl("delete pdb web");
      expect(await api.kubectl(`drain ${name} ${timeout}`)).toContain("evicted");
      const isCordoned = async () => (await node.muster("nodes")).out.includes("cordoned");
      await waitFor("the node is cordoned", isCordoned);
      await api.kubectl(`uncordon ${name}`);
      await waitFor("the node is open", async () => !(await isCordoned()));
    },
  );
});

describe.skipIf(missing.length > 0).each(isLong ? [true, false] : [true])(
  "Helm with --server-side=%p",
  (isServerSide) => {
    const namespace = `helm-${isServerSide}`;
    const chart = join(import.meta.dir, "testdata/chart");
    const flags = `-n ${namespace} --server-side=${isServerSide} --wait ${timeout}`;
    const password = () => api.kubectl(`get secret web -n ${namespace} -o jsonpath={.data.password}`);
    const variables = async () =>
      Object.keys((await inspect("web", namespace)).spec.template.containers[0]?.env ?? {});

    test("install runs its hook, and upgrade makes one update and keeps the password", async () => {
      await api.helm(`install shop ${chart} --create-namespace ${flags}`);
      const [before, first] = [await inspect("web", namespace), await password()];
      expect(before.running).toBe(2);
      expect((await inspect("migrate", namespace)).job?.last?.result).toBe("ok");
      await api.helm(`upgrade shop ${chart} --set greeting=hi,extra=false ${flags}`);
      expect((await inspect("web", namespace)).rollout?.former).toHaveLength(1);
      expect(await variables()).not.toContain("EXTRA");
      expect(await password()).toBe(first);
    });

    test.skipIf(!isLong)(
      "a failed hook fails the upgrade, and rollback restores the first release",
      async () => {
        expect((await api.run(`helm upgrade shop ${chart} --set hookExitCode=1 ${flags}`)).errors).toContain(
          "pre-upgrade",
        );
        await api.helm(`rollback shop 1 ${flags}`);
        expect(await variables()).toContain("EXTRA");
        expect(await api.helm(`history shop -n ${namespace}`)).toMatch(
          /superseded.*superseded.*failed.*deployed/s,
        );
      },
    );

    test.skipIf(!isLong)("test shows its Pod's log, and uninstall removes the release", async () => {
      expect(await api.helm(`test shop --logs -n ${namespace} ${timeout}`)).toMatch(/Succeeded.*xxxxx/s);
      await api.helm(`uninstall shop --wait -n ${namespace} ${timeout}`);
      expect(await api.kubectl(`get deploy,svc,cm,secret -o name -n ${namespace}`)).toBe("");
      await api.kubectl(`delete namespace ${namespace}`);
    });
  },
);

test.skipIf(missing.length > 0 || !isLong)(
  "Helm's server-side apply removes the fields of its client-side writes",
  async () => {
    const upgrade = `upgrade --install shop ${join(import.meta.dir, "testdata/chart")} -n mixed --no-hooks`;
    for (const isServerSide of [false, true, false, true]) {
      await api.helm(`${upgrade} --server-side=${isServerSide} --set extra=${!isServerSide}`);
      const { env = {} } = (await inspect("web", "mixed")).spec.template.containers[0] ?? {};
      expect("EXTRA" in env).toBe(!isServerSide);
    }
  },
);

describe.skipIf(missing.length > 0)("muster kubectl", () => {
  const muster = `${musterCommand.join(" ")} --socket ${node.socketPath} kubectl`;

  test.skipIf(!isLong)("arguments, also after --, go to kubectl, and its exit code is returned", async () => {
    await node.muster("run web --name echo -n other --wait");
    expect(await api.run(`${muster} exec -i -n other echo-0 -- cat-and-exit 7`, "hi")).toMatchObject({
      code: 7,
      out: "hi",
    });
  });

  test("--run completes the pending reconciliation before it returns the program's exit code", async () => {
    const { code, errors } = await api.run(
      `${muster} --run sh`,
      "kubectl expose deployment web --name front --port 80 && exit 7",
    );
    expect(code, errors).toBe(7);
    expect((await inspect("web")).spec.aliasMaps).toMatchObject([{ name: "front" }]);
  });

  test.skipIf(!isLong)(
    "the kubeconfig is private, belongs to one server, and is removed at the end",
    async () => {
      const server = api.start(muster);
      const [, path = ""] = await server.printed(/export KUBECONFIG='(.+)'\n/);
      expect(statSync(path).mode & 0o777).toBe(0o600);
      expect(await api.kubectl(`--kubeconfig ${path} get --raw /readyz`)).toBe("ok");
      expect((await node.muster(`kubectl --kubeconfig ${path}`)).errors).toContain("in use by another");
      expect([(await server.stop()).code, existsSync(path)]).toEqual([0, false]);
    },
  );

  test.skipIf(!isLong)("a failed final reconciliation fails the command", async () => {
    const object = {
      apiVersion: "v1",
      kind: "Service",
      metadata: { name: "out" },
      spec: { ports: [{ port: 80 }], externalIPs: ["192.0.2.1"] },
    };
    await client.documents.put({
      namespace: "broken",
      name: "Service.out",
      content: JSON.stringify({ object }),
    });
    expect(await api.run(`${muster} create configmap c -n broken`)).toMatchObject({
      code: 1,
      errors: expect.stringContaining("not all deployments could be updated"),
    });
  });

  test.skipIf(!isLong)("kubectl's own flags may come before its verb", async () => {
    expect(await api.run(`${muster} -o name get nodes`)).toEqual({ code: 0, out: "node/n1\n", errors: "" });
  });

  test.skipIf(!isLong).each(["", " --run cat"])(
    "a terminal's hangup ends muster kubectl%s cleanly",
    async (command) => {
      const path = join(api.home, `hangup${command.length}`);
      await using terminal = new Bun.Terminal({});
      await using server = Bun.spawn(`${muster} --kubeconfig ${path}${command}`.split(" "), {
        env: api.env,
        terminal,
      });
      await waitFor("the kubeconfig exists", () => existsSync(path));
      await api.kubectl(`--kubeconfig ${path} get --raw /readyz`);
      server.kill("SIGHUP");
      await server.exited;
      expect(existsSync(path)).toBe(false);
    },
  );

  test.skipIf(!isLong)("kubectl shows why discovery fails", async () => {
    const orphan = new KubernetesApi(join(api.home, "absent.sock"));
    const { errors } = await orphan.run("kubectl get pods").finally(() => orphan.close());
    expect(errors).toContain("no agent is listening");
  });

  test("a user's own kubeconfig is never replaced", async () => {
    const [path, text] = [join(api.home, "own"), "clusters: [{name: production}]\n"];
    await Bun.write(path, text);
    expect((await node.muster(`kubectl --kubeconfig ${path}`)).errors).toContain("did not write");
    expect(await Bun.file(path).text()).toBe(text);
  });

  test("a request without the server's token is refused", async () => {
    const { url, certificate: ca } = api.endpoint;
    for (const headers of [{}, { authorization: "Bearer other" }])
      expect((await fetch(`${url}/api/v1/secrets`, { headers, tls: { ca } })).status).toBe(401);
  });
});
