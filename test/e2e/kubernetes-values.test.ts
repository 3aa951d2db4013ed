/** ConfigMaps, Secrets and the downward API in real pods, while their values change. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { fileOf, object } from "../../src/applying/testing/kubernetes-files.ts";
import { canRun } from "../integration/machine-needs.ts";
import { KubernetesApi, missingKubernetesClients } from "../kubernetes-clients.ts";
import { isLong } from "../rounds.ts";
import { vmGuest } from "../vm-guest.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { startDaemon } from "./daemons.ts";
import { Fleet } from "./fleet.ts";
import { labOf } from "./replicated-lab.ts";

const needs = [...missingTools(), ...missingKubernetesClients()];

describe.skipIf(!isLong || !canRun("values in pods", needs))("values in pods", () => {
  let fleet: Fleet;
  beforeAll(async () => {
    fleet = await Fleet.up("values", 3, { flags: ["--vm-dir", await vmGuest()] });
  });
  afterAll(async () => fleet?.down());

  async function apply(...documents: readonly string[]): Promise<void> {
    const { code, errors } = await fleet.withInput("n1", fileOf(...documents), "apply", "-f", "-");
    expect(code, errors).toBe(0);
  }

  const until = (name: string, script: string, expected: string) =>
    waitFor(`${script} prints ${expected}`, async () => {
      const { out, errors } = await fleet.on("n1", "exec", name, "--", "sh", "-c", `echo ${script}`);
      return out.trim() === expected || notYet(out + errors);
    });

  const values = (name: string, data: string) => object("ConfigMap", name, `data: {${data}}`);
  const podOf = (name: string, more = "") => `{
    nodeName: n2, terminationGracePeriodSeconds: 0, securityContext: {runAsUser: 1001, fsGroup: 7},
    initContainers: [{name: init, image: "${fleet.image}", command: [cat, /v/A], volumeMounts: [{name: v, mountPath: /v}]}],
    containers: [{
      name: main, image: "${fleet.image}",
      command: [sh, -c, "echo '$(A)' >>/v/pod/state/starts; until busybox rm /v/pod/state/exit; do sleep 1; done"],
      envFrom: [{configMapRef: {name: ${name}}}],
      env: [{name: CPUS, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: 1M}}}],
      volumeMounts: [{name: v, mountPath: /v}, {name: v, mountPath: /v/fixed, subPath: A}, {name: work, mountPath: /v/pod/state}]}],
    volumes: [{name: work, emptyDir: {}}, {name: v, projected: {defaultMode: 0400, sources: [
      {configMap: {name: ${name}}}, {secret: {name: ${name}, optional: true}},
      {downwardAPI: {items: [{path: pod/name, fieldRef: {fieldPath: metadata.name}}]}}]}}], ${more} }`;
  const deploymentOf = (name: string, more = "") =>
    object(
      "Deployment",
      name,
      `spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: ${podOf(name, more)}}}`,
      "apps/v1",
    );
  const state = "$(busybox ls /v) / $(cat /v/A) $(cat /v/fixed) $A $B / $(cat /v/pod/state/starts)";

  // kubernetes/kubernetes#68211: a container must restart after its subPath file has changed.
  test.each(["runc", "crun", "runsc", "docker", "containerd", "vm"])(
    "files change at once, and variables and subPath files at the next start, on %s",
    async (name) => {
      if (name === "docker") await startDaemon(fleet, "n2", "docker");
      await apply(values(name, "A: one, old: x"), deploymentOf(name, `runtimeClassName: ${name}`));
      await until(name, state, "A fixed old pod / one one one / one");
      await until(name, "$(cat /v/pod/name) $CPUS $(busybox stat -Lc %a:%u:%g /v/A)", `${name}-0 1 440:0:7`);
      await apply(values(name, "A: two, B: new"), object("Secret", name, "stringData: {key: x}"));
      await until(name, state, "A B fixed key pod / two one one / one");
      await fleet.on("n1", "exec", name, "--", "sh", "-c", "echo >/v/pod/state/exit");
      await until(name, state, "A B fixed key pod / two two two new / one two");
      await fleet.text("n1", "delete", name, "--yes");
    },
  );

  test("a pod that runs once gets the change that its killed agent missed", async () => {
    await apply(
      values("once", "A: one"),
      object("Pod", "once", `spec: ${podOf("once", "restartPolicy: Never")}`),
    );
    await until("once", "$(cat /v/A)", "one");
    await fleet.lab("kill-agent", "n2");
    await apply(values("once", "A: two, B: new"));
    await fleet.lab("start-agent", "n2");
    await until("once", state, "A B fixed pod / two one one / one");
  });

  test("a deleted pod's successor gets the value just written, and a key without a value is empty", async () => {
    await apply(values("web", "A: one"), deploymentOf("web"));
    await until("web", "$A", "one");
    const path = `${fleet.directory}/values.yaml`;
    await Bun.write(path, values("web", "A: two, B: null"));
    const api = new KubernetesApi(labOf(fleet).socketOf("n1"));
    const script = 'kubectl apply --server-side -f "$0" && kubectl delete pod web-0';
    expect(await api.run(["sh", "-c", script, path]).finally(() => api.close())).toMatchObject({ code: 0 });
    await until("web", '$A "[${B-unset}]"', "two []");
  });
});
