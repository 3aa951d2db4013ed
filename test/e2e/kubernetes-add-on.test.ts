/** Helm with an editor's token, through the ingress and the two replicas of the `kubernetes` add-on. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { canRun } from "../integration/machine-needs.ts";
import { KubernetesClients, missingKubernetesClients } from "../kubernetes-clients.ts";
import { isLong } from "../rounds.ts";
import { deadlineMs, notYet, waitFor } from "../wait-for.ts";
import { release } from "./guestbook-chart.ts";
import { IngressLab, missingForIngress } from "./ingress-lab.ts";
import { labOf } from "./replicated-lab.ts";

const needs = [...missingForIngress(), ...missingKubernetesClients()];
const host = "k8s.example.org";
const wait = `--wait --timeout=${deadlineMs}ms`;

describe.skipIf(!isLong || !canRun("Helm through the ingress", needs))("Helm through the ingress", () => {
  let lab: IngressLab;
  let editor: KubernetesClients;
  const greeting = () => editor.kubectl(["exec", "deployment/web", "--", "sh", "-c", "printf $GREETING"]);
  const untilAvailable = () =>
    waitFor("Helm lists the releases", async () => {
      const { code, errors } = await editor.run("helm list");
      return code === 0 || notYet(errors);
    });

  /** Upgrades, rolls back, uninstalls and installs again. The upgrades change a Secret and its checksum. */
  async function changeRelease(): Promise<void> {
    for (const value of ["one", "two", "three"]) {
      await editor.helm(release("upgrade", "shop", { greeting: value }));
      expect(await greeting()).toBe(value);
    }
    await editor.helm(`rollback book 1 ${wait}`);
    expect(await greeting()).toBe("hello");
    await editor.helm(`uninstall book ${wait}`);
    expect(await editor.kubectl("get deployments,secrets -o name")).toBe("");
    await editor.helm(release("install", "shop", { image: lab.fleet.image }));
  }

  beforeAll(async () => {
    lab = await IngressLab.up("helm", 3);
    const root = (...words: readonly string[]) => lab.fleet.text("n1", ...words);
    await Promise.all([lab.pushProxy(), lab.point(host)]);
    await root("add", "ingress", "mail=ann@example.org", ...lab.authorityParameters);
    await root("add", "kubernetes", `host=${host}`);
    const token = (
      await root("access", "add", "ci", "--role", "editor", "-n", "shop", "--token", "--expires=1d")
    ).trim();
    const certificate = await Bun.file(lab.rootFile).text();
    editor = new KubernetesClients({ url: `https://${host}`, certificate, token }, "shop", lab.asClient());
    await lab.untilServed(host);
    await untilAvailable();
    await editor.helm(release("install", "shop", { image: lab.fleet.image }));
  });
  afterAll(async () => {
    await editor?.close();
    await lab?.down();
  });

  test("each change of a release is in effect when Helm returns", changeRelease);

  test("a release can be changed after both machines of the add-on lose power", async () => {
    const { fleet } = lab;
    const { replicas } = await fleet.inspect("n1", "muster/kubernetes");
    const free = (await fleet.nodes("n1")).find(({ id }) => replicas.every(({ node }) => node !== id));
    const last = defined(free, "a machine without the add-on").name;
    await labOf(fleet).kill(...fleet.machines.filter((machine) => machine !== last));
    await fleet.client(last).confirmOff();
    await lab.point(host, [last]);
    await untilAvailable();
    await changeRelease();
  });
});
