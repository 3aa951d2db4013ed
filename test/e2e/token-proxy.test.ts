/**
 * Tests of the `ui` and `kubernetes` add-ons behind a real ingress: CI, a browser and kubectl connect from
 * outside with only a token.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { textLines } from "../../src/client/streams/text-lines.ts";
import { defined } from "../../src/model/assert.ts";
import { KubernetesClients, missingKubernetesClients } from "../kubernetes-clients.ts";
import { isLong } from "../rounds.ts";
import { vmGuest } from "../vm-guest.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, run } from "./binary.ts";
import { accessibilityFaults, Browser, missingBrowser } from "./browser.ts";
import { pushExampleImages } from "./example-images.ts";
import { addressOf, authorityUrl, IngressLab, missingForIngress } from "./ingress-lab.ts";

const missing = [...missingForIngress(), ...missingBrowser(), ...missingKubernetesClients()];
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const host = "fleet.example.org";
const origin = `https://${host}`;

describe.skipIf(missing.length > 0)("the page and the API behind the ingress", () => {
  let lab: IngressLab;
  let browser: Browser;
  let page: Page;
  const tokens = { ci: "", wall: "" };
  const root = (...words: readonly string[]) => lab.fleet.text("n1", ...words);
  const command = (words: readonly string[]) => lab.asClient(binaryPath, "--host", origin, ...words);
  const envOf = (token: string) => ({ MUSTER_TOKEN: token, NODE_EXTRA_CA_CERTS: lab.rootFile });
  const ci = (words: string, input?: string) => run(command(words.split(" ")), envOf(tokens.ci), input);
  const shows = (tab: Page, words: string): Promise<unknown> =>
    waitFor(`the page shows ${words}`, async () => {
      const text = await tab.locator("body").innerText();
      return text.includes(words) || notYet(text);
    });

  beforeAll(async () => {
    lab = await IngressLab.up("token", 2, { flags: isLong ? ["--vm-dir", await vmGuest()] : [] });
    await Promise.all([lab.pushProxy(), lab.point(host)]);
    expect((await lab.fleet.on("n1", "add", "ui", `host=${host}`)).errors).toContain("muster add ingress");
    const authority = [`authority=${authorityUrl}`, `authority-ca=@${lab.authorityCaFile}`];
    await root("add", "entrance", "mail=ann@example.org", ...authority);
    for (const [name, role] of [
      ["ci", "editor"],
      ["wall", "viewer"],
    ] as const) {
      const made = await root("access", "add", name, "--role", role, "-n", "shop", "--token", "--expires=1d");
      tokens[name] = defined(/muster_\w{64}/.exec(made)?.[0], "a token");
    }
    for (const machine of lab.fleet.machines)
      await waitFor(`${machine} serves the page`, async () => {
        const { code, errors } = await lab.curlAt(machine, origin, "--fail");
        return code === 0 || notYet(errors);
      });
    browser = await Browser.start(`/run/netns/muster-${lab.fleet.name}-sw`, [
      `--host-resolver-rules=MAP ${host} ${addressOf("n1")}`,
      "--no-proxy-server",
    ]);
  });
  afterAll(async () => {
    await browser?.close();
    await lab?.down();
  });

  test("CI can apply in its namespace, and is denied in another", async () => {
    const script = "trap 'exit 0' TERM; echo begun; touch /tmp/said; tail -f /tmp/said & wait";
    const manifest = JSON.stringify({ name: "web", image: lab.fleet.image, command: ["sh", "-c", script] });
    const applied = await ci("apply -n shop -f - --wait", manifest);
    expect(applied.code, applied.errors).toBe(0);
    const refused = await ci("apply -n blog -f -", manifest);
    expect([refused.code, refused.errors]).toEqual([
      1,
      expect.stringContaining("ci has the editor role in shop"),
    ]);
    expect(await root("ps", "-A")).not.toContain("blog");
  });

  test("a deployer's token applies and undoes, and neither enters, reads values nor deletes", async () => {
    const token = (
      await root(..."access add deploy --role deployer -n shop --token --expires=1d".split(" "))
    ).trim();
    const deploy = (words: string, key?: string) => {
      const fields = { command: ["sleep", "1000"], stopTimeout: "1s", env: { KEY: key } };
      const manifest = JSON.stringify({ name: "api", image: lab.fleet.image, ...fields });
      return run(command(words.split(" ")), envOf(token), manifest);
    };
    const apply = (key: string) => deploy("apply -f - --application api --wait", key);
    for (const key of ["hunter1", "hunter2"]) expect(await apply(key)).toMatchObject({ code: 0 });
    expect((await apply("hunter2")).out).toContain("unchanged");
    expect(await deploy("rollout undo --application api --wait")).toMatchObject({ code: 0 });
    expect(await root("exec", "shop/api", "--", "env")).toContain("KEY=hunter1");
    expect((await deploy("inspect api --json")).out).toMatch(/"KEY": ?"muster-withheld/);
    for (const words of ["exec api -- env", "delete api --yes"])
      expect((await deploy(words)).errors).toContain("requires the editor role");
    await root("delete", "shop/api", "--wait");
  });

  test("a token for a pattern creates previews until their shared quota is full", async () => {
    const token = (
      await root("access", "add", "previews", "--role", "editor", "-n", "pr-*", "--token", "--expires=1d")
    ).trim();
    await root("namespace", "quota", "pr-*", "--replicas", "1");
    const manifest = JSON.stringify({ name: "app", image: lab.fleet.image, command: ["true"], job: {} });
    const previews = (words: string) => run(command(words.split(" ")), envOf(token), manifest);
    expect(await previews("apply -n pr-1 -f -")).toMatchObject({ code: 0 });
    expect((await previews("apply -n pr-2 -f -")).errors).toContain("1 in use (pr-1/app 1)");
    expect((await previews("apply -n shop -f -")).errors).toContain("no access to the namespace shop");
    for (const words of ["delete pr-1/app --yes", "apply -n pr-2 -f -", "delete pr-2/app --yes"])
      expect(await previews(words)).toMatchObject({ code: 0 });
  });

  test("a token clones a preview from a seed, and deletes it with its data", async () => {
    const token = (
      await root(..."access add seeded --role editor -n review-* -n seed --token --expires=1d".split(" "))
    ).trim();
    const asJob = async (words: string, input?: string): Promise<string> => {
      const { code, out, errors } = await run(command(words.split(" ")), envOf(token), input);
      expect(code, errors).toBe(0);
      return out;
    };
    const db = JSON.stringify({
      name: "db",
      image: lab.fleet.image,
      command: ["sleep", "1000"],
      stopTimeout: "1s",
      mounts: ["data:/data"],
    });
    await lab.fleet.withInput("n1", db, "apply", "-n", "origin", "-f", "-", "--wait");
    await root("exec", "origin/db", "--", "sh", "-c", "echo row >/data/table");
    await root("volume", "clone", "--all", "origin", "seed");
    await asJob("volume clone --all seed review-1");
    await asJob("secret set -n review-1 --env-file -", "DB_PASSWORD=x");
    await asJob("apply -n review-1 -f - --wait", db);
    expect(await asJob("exec review-1/db -- cat /data/table")).toBe("row\n");
    await asJob("delete --all --volumes --yes -n review-1");
    await root("delete", "--all", "--volumes", "--yes", "-n", "origin");
    for (const noun of ["volume", "store", "document"])
      expect(await root(noun, "ls", "-n", "review-1", "--json")).toBe("[]\n");
  });

  test("exec, logs -f and cp work", async () => {
    const logs = Bun.spawn([...command(["logs", "-f", "shop/web"])], {
      env: { ...process.env, ...envOf(tokens.ci) },
    });
    try {
      const lines = textLines(logs.stdout);
      expect((await lines.next()).value).toContain("begun");
      const said = await ci("exec -i shop/web -- tee -a /tmp/said", "from outside\n");
      expect([said.code, said.out], said.errors).toEqual([0, "from outside\n"]);
      expect((await lines.next()).value).toContain("from outside");
    } finally {
      logs.kill();
      await logs.exited;
    }
    const [sent, back] = [join(lab.fleet.directory, "sent"), join(lab.fleet.directory, "back")];
    const bytes = crypto.getRandomValues(new Uint8Array(3_000_000));
    await Bun.write(sent, bytes);
    for (const words of [`cp ${sent} shop/web:/tmp/sent`, `cp shop/web:/tmp/sent ${back}`])
      expect(await ci(words)).toMatchObject({ code: 0 });
    expect(Buffer.compare(await Bun.file(back).bytes(), bytes)).toBe(0);
  });

  test("CI imports and exports a volume, and a viewer cannot", async () => {
    const [sent, back] = [join(lab.fleet.directory, "folder"), join(lab.fleet.directory, "copy")];
    const bytes = crypto.getRandomValues(new Uint8Array(3_000_000));
    await Bun.write(join(sent, "rows"), bytes);
    const mounts = [{ volume: "db", target: "/db", shared: true }];
    const manifest = JSON.stringify({ name: "db", image: lab.fleet.image, replicas: 0, mounts });
    for (const words of [
      `volume import shop/volume:db ${sent}`,
      "apply -n shop -f -",
      `volume export shop/db ${back}`,
    ])
      expect(await ci(words, manifest)).toMatchObject({ code: 0 });
    expect(Buffer.compare(await Bun.file(join(back, "rows")).bytes(), bytes)).toBe(0);
    const refused = await run(command(["volume", "export", "shop/db", "-"]), envOf(tokens.wall));
    expect(refused).toMatchObject({ code: 1, out: "", errors: expect.stringContaining("viewer role") });
    expect(await ci("delete shop/db --yes --wait")).toMatchObject({ code: 0 });
  });

  test.skipIf(!isLong)("a session and a log stream survive two idle minutes", async () => {
    const env = { ...process.env, ...envOf(tokens.ci) };
    const logs = Bun.spawn([...command(["logs", "-f", "--tail", "0", "shop/web"])], { env });
    try {
      const late = "sleep 130; echo late | tee -a /tmp/said";
      const said = await run(command(["exec", "shop/web", "--", "sh", "-c", late]), envOf(tokens.ci));
      expect(said).toEqual({ code: 0, out: "late\n", errors: "" });
      expect((await textLines(logs.stdout).next()).value).toContain("late");
    } finally {
      logs.kill();
      await logs.exited;
    }
  });

  test("a wrong token, plain HTTP and a replica that poses as the ingress get no access", async () => {
    const wrong = await run(command(["ps"]), envOf(`muster_${"0".repeat(64)}`));
    expect([wrong.out, wrong.errors]).toEqual(["", expect.stringContaining("does not accept $MUSTER_TOKEN")]);
    const headers = [`Authorization: Bearer ${tokens.ci}`, "X-Forwarded-Proto: https", `Host: ${host}`];
    const asked = [...headers.flatMap((one) => ["-H", one]), "--write-out", "%{http_code}"];
    expect((await lab.curl(...asked, `http://${host}/v1/self`)).out).toBe("308");
    expect((await lab.curl(...asked, `${origin}/v1/self`)).out).toMatch(/"caller":"ci".*200$/s);

    const wget = ["timeout", "60", "wget", "-O", "-", ...headers.flatMap((one) => ["--header", one])];
    const inside = "http://ui.muster:8000/v1/self";
    const posed = await lab.fleet.on("n1", "exec", "shop/web", "--", ...wget, inside);
    expect([posed.out, posed.errors]).toEqual(["", expect.stringContaining("Connection refused")]);
  });

  test("a viewer's link opens a read-only page until its token is revoked", async () => {
    page = await browser.open(`${origin}/#${tokens.wall}`, { ignoreHTTPSErrors: true });
    await shows(page, "for shop; read-only");
    expect(page.url()).toBe(`${origin}/`);
    expect(await page.locator(".matrix").innerText()).not.toContain("entrance");
    await page.goto(`${origin}/#/shop/web/logs`);
    await shows(page, "from outside");
    expect(await page.getByRole("button", { name: /Scale|Restart/ }).count()).toBe(0);
    const body = JSON.stringify({ namespace: "shop", name: "web", replicas: 0 });
    const init = { method: "POST", body, headers: { authorization: `Bearer ${tokens.wall}` } };
    expect(
      await page.evaluate<number>(`fetch("/ask/scale", ${JSON.stringify(init)}).then((a) => a.status)`),
    ).toBe(403);

    await root("access", "rm", "wall");
    await shows(page, "This page needs another token.");
    await shows(page, "revoked");
    expect(await accessibilityFaults(page)).toEqual([]);
    await page.getByLabel("Token").fill(` ${tokens.ci} `);
    await page.keyboard.press("Enter");
    await page.getByRole("button", { name: "Restart" }).waitFor();

    const tab = await page.context().newPage();
    await tab.goto(origin);
    await shows(tab, "This page needs a token.");
    expect(browser.faults).toEqual([]);
    const logs = [await root("logs", "muster/ui"), await root("logs", "muster/entrance")];
    for (const { log } of await lab.fleet.status()) logs.push(await Bun.file(log).text());
    expect(logs.join("")).not.toMatch(/muster_\w{64}/);
  });

  test.if(isLong)("the VM of examples/vm-operations restarts a deployment with its token", async () => {
    // The image differs from the public one in that it trusts the lab's certificate authority.
    const scripts = { "root.pem": await Bun.file(lab.rootFile).text() };
    const settings = ["user=nobody", "env=CURL_CA_BUNDLE=/bin/root.pem"];
    await pushExampleImages(lab.fleet, {
      "curlimages/curl:8.11.1": { programs: { curl: "curl" }, scripts, settings },
    });
    const token = await root(
      "access",
      "add",
      "nightly-restart",
      "--role",
      "editor",
      "-n",
      "shop",
      "--token",
      "--expires=1d",
    );
    const editor = (words: readonly string[], input?: string) => run(command(words), envOf(tokens.ci), input);
    const manifest = join(import.meta.dir, "../../examples/vm-operations/nightly-restart.yaml");
    const before = lab.fleet.containers("web").map(({ container }) => container);
    expect(await editor(["secret", "set", "restart-token", "-n", "shop"], token)).toMatchObject({ code: 0 });
    expect(await editor(["apply", "-f", manifest])).toMatchObject({ code: 0 });
    const ran = await editor(["runs", "begin", "shop/nightly-restart", "--wait"]);
    expect(await root("logs", "shop/nightly-restart")).toContain("started a rolling restart of shop/web");
    expect(ran).toMatchObject({ code: 0 });
    await waitFor("web has a new replica", () =>
      lab.fleet.containers("web").some(({ container }) => !before.includes(container)),
    );
  });

  describe("the kubernetes add-on", () => {
    const url = "https://k8s.example.org";
    let editor: KubernetesClients;
    let viewer: KubernetesClients;

    beforeAll(async () => {
      await lab.point(new URL(url).host);
      await root("add", "kubernetes", `host=${new URL(url).host}`);
      const certificate = await Bun.file(lab.rootFile).text();
      const clientsOf = (token: string) =>
        new KubernetesClients({ url, certificate, token: token.trim() }, "shop", lab.asClient());
      editor = clientsOf(tokens.ci);
      viewer = clientsOf(
        await root("access", "add", "guest", "--role", "viewer", "-n", "shop", "--token", "--expires=1d"),
      );
      for (const machine of lab.fleet.machines)
        await waitFor(`${machine} serves the Kubernetes API`, async () => {
          const { out, errors } = await lab.curlAt(machine, url);
          return out.includes("Unauthorized") || notYet(out + errors);
        });
    });
    afterAll(() => Promise.all([editor?.close(), viewer?.close()]));

    test("a watch shows a new Pod, and exec enters it", async () => {
      const watch = editor.start("kubectl get pods --watch");
      await editor.kubectl(
        `run site --image ${lab.fleet.image} --env A=hidden-value --command -- httpd -f -p 8080 -h /tmp`,
      );
      await watch.printed(/site +1\/1 +Running/);
      await watch.stop();
      const ran = await editor.run(
        ["kubectl", "exec", "-i", "site", "--", "sh", "-c", "cat; echo $A; exit 3"],
        "A=",
      );
      expect([ran.code, ran.out], ran.errors).toEqual([3, "A=hidden-value\n"]);
    });

    test("a Secret of 1 MiB is read back", async () => {
      const bytes = crypto.getRandomValues(new Uint8Array(1024 * 1024));
      await Bun.write(join(editor.home, "a"), bytes);
      await editor.kubectl(`create secret generic large --from-file ${editor.home}/a`);
      expect((await editor.kubectl("get secret large -o jsonpath={.data.a}")) === bytes.toBase64()).toBe(
        true,
      );
    });

    test("cp and concurrent forwarded connections carry a file unchanged", async () => {
      const sent = join(editor.home, "sent");
      const bytes = crypto.getRandomValues(new Uint8Array(isLong ? 30_000_000 : 1_000_000));
      await Bun.write(sent, bytes);
      await editor.kubectl(`cp ${sent} site:/tmp/sent`);
      await editor.kubectl(`cp site:/tmp/sent ${sent}0`);
      const forward = editor.start("kubectl port-forward site :8080");
      const [address] = await forward.printed(/127\.0\.0\.1:\d+(?= )/);
      await Promise.all([1, 2, 3].map((copy) => lab.curl("-o", sent + copy, `http://${address}/sent`)));
      const { errors } = await forward.stop();
      for (const copy of [0, 1, 2, 3])
        expect(Buffer.compare(await Bun.file(sent + copy).bytes(), bytes), errors).toBe(0);
    });

    test.skipIf(!isLong)("run -i passes its input to the end, and returns the exit code", async () => {
      const words = `kubectl run once -i --rm --restart=Never --image ${lab.fleet.image} --command -- sh -c`;
      const { code, out, errors } = await editor.run([...words.split(" "), "cat; exit 4"], "typed\n");
      expect([code, out.match(/typed\n/g)], errors).toEqual([4, ["typed\n"]]);
    });

    test.skipIf(!isLong)("exec -it starts its command with the terminal's size", async () => {
      let out = "";
      const child = Bun.spawn([...lab.asClient(..."kubectl exec -it site -- busybox stty size".split(" "))], {
        env: editor.env,
        terminal: { cols: 91, rows: 17, data: (_terminal, data) => void (out += Buffer.from(data)) },
      });
      expect(await child.exited, out).toBe(0);
      await waitFor("the size is printed", () => out.includes("17 91") || notYet(out));
      child.terminal?.close();
    });

    test.skipIf(!isLong)("a stalled reader blocks the writer of an exec, in both directions", async () => {
      const zeros = "busybox head -c 200000000 /dev/zero";
      const exec = "kubectl exec site --";
      const script = `
        ${exec} sh -c '${zeros}; touch /tmp/out' | { sleep 15; ${exec} ls /tmp/out; wc -c; } &
        { ${zeros}; ${exec} touch /tmp/in; } | kubectl exec -i site -- sh -c 'sleep 15; ls /tmp/in; busybox wc -c'
        wait`;
      const { out, errors } = await editor.run(["sh", "-c", script]);
      expect(out, errors).toBe("200000000\n200000000\n");
      expect(errors.match(/No such file/g)).toHaveLength(2);
    });

    test.skipIf(!isLong)(
      "port-forward outlasts many short connections, and reports a closed port",
      async () => {
        const forward = editor.start("kubectl port-forward site 18080:8080 18081:8081");
        await forward.printed(/18081/);
        const { out } = await lab.curl("--head", "http://127.0.0.1:18080/sent?[1-150]");
        expect(out.match(/200 OK/g)).toHaveLength(150);
        await lab.curl("http://127.0.0.1:18081/");
        expect((await forward.result).errors).toContain("error occurred forwarding 18081");
      },
    );

    test.skipIf(!isLong)("muster kubectl works over HTTPS", async () => {
      const env = { ...editor.env, ...envOf(tokens.ci) };
      const ran = await run(command(["kubectl", "exec", "site", "--", "echo", "inside"]), env);
      expect(ran).toEqual({ code: 0, out: "inside\n", errors: "" });
    });

    test("a viewer reads no Secret and no variable, and an editor nothing of another namespace", async () => {
      expect((await viewer.run("kubectl get secret large")).errors).toContain("Forbidden");
      expect((await editor.run("kubectl get pods -n muster")).errors).toContain("Forbidden");
      const watch = viewer.start("kubectl get pods --watch -o yaml");
      await watch.printed(/name: site.*name: web-/s);
      await root("access", "rm", "guest");
      expect((await watch.result).out).not.toContain("hidden-value");
    });
  });

  test("CI and the page keep working after a machine dies, until their token is revoked", async () => {
    const { replicas } = await lab.fleet.inspect("n1", "muster/ui");
    expect(new Set(replicas.map(({ node }) => node)).size).toBe(2);
    await lab.fleet.lab("kill", "n2");
    await waitFor("CI gets a response", async () => {
      const { code, errors } = await ci("whoami");
      return code === 0 || notYet(errors);
    });
    await page.bringToFront();
    await page.goto(`${origin}/#/`);
    await shows(page, "connected to n1");
    await shows(page, "dead");
    await root("access", "rm", "ci");
    await shows(page, "This page needs another token.");
    expect((await ci("ps -n shop")).errors).toContain("does not accept $MUSTER_TOKEN");
  });
});
