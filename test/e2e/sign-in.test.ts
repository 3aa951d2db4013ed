/**
 * Follows "Require sign-in" of docs/guides/ingress.md in Chromium, with the real oauth2-proxy and the page's own
 * file and commands. The application's image is a stand-in, which shows the header that the example lists.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { dirname, join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, run } from "./binary.ts";
import { Browser, missingBrowser } from "./browser.ts";
import { pushExampleImages, type Image } from "./example-images.ts";
import { registryHost } from "./fleet.ts";
import { addressOf, IngressLab, missingForIngress } from "./ingress-lab.ts";

const verifierProgram = Bun.which("oauth2-proxy");
const missing = [...missingForIngress(), ...missingBrowser(), ...(verifierProgram ? [] : ["oauth2-proxy"])];
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const guide = await Bun.file(join(import.meta.dir, "../../docs/guides/ingress.md")).text();
const [, file = "", commands = ""] =
  /^## Require sign-in$[^]*?^```yaml\n([^]*?)^```$[^]*?^```sh\n([^]*?)^```$/m.exec(guide) ?? [];
const host = "app.example.org";

const application = `frontend web
 mode http
 timeout client 1m
 bind :80
 http-request return status 200 content-type text/plain lf-string "%[pathq] for %[req.fhdr(x-auth-request-user)]"`;
const images: Readonly<Record<string, Image>> = {
  // The image has the tag of the guide, and the program on PATH, which may be older.
  "oauth2-proxy/oauth2-proxy:v7.15.6": {
    files: { "bin/oauth2-proxy": verifierProgram ?? "" },
    // The program needs the dynamic loader, although ldd lists nothing for it.
    mounted: ["/bin/true"],
    settings: ["user=nobody", "entrypoint=/bin/oauth2-proxy"],
  },
  "traefik/whoami:v1.11": {
    programs: { haproxy: "haproxy" },
    scripts: { start: `echo '${application}' > /web.cfg\nexec haproxy -W -db -f /web.cfg` },
    settings: ["cmd=start", "exposedports=80/tcp"],
  },
};

describe.skipIf(missing.length > 0)("the sign-in example", () => {
  let lab: IngressLab;
  let browser: Browser | undefined;

  const untilStatus = (path: string, status: string) =>
    waitFor(`${path} gets the status ${status}`, async () => {
      const flags = [
        "--output",
        "/dev/null",
        "--write-out",
        "%{http_code}",
        "--header",
        "X-Auth-Request-User: ann",
      ];
      const { out, errors } = await lab.curl(...flags, `https://${host}${path}`);
      return out === status || notYet(out + errors);
    });

  beforeAll(async () => {
    lab = await IngressLab.up("signin", 1, { flags: ["--registry-mirror", `quay.io=${registryHost}`] });
    await Promise.all([lab.pushProxy(), pushExampleImages(lab.fleet, images), lab.point(host)]);
    await lab.fleet.text("n1", "add", "ingress", "mail=ann@example.org", ...lab.authorityParameters);
  });
  afterAll(async () => {
    await browser?.close();
    await lab?.down();
  });

  test("a user signs in and reaches the application, which closes when its verifier stops", async () => {
    const { fleet } = lab;
    await Bun.write(join(fleet.directory, "compose.yaml"), file);
    const typed = await run(["bash", "-ec", `cd "$0"\necho secret | (${commands})`, fleet.directory], {
      ...fleet.environment("n1"),
      PATH: `${dirname(binaryPath)}:${process.env["PATH"]}`,
    });
    expect(typed.code, typed.out + typed.errors).toBe(0);
    await untilStatus("/oauth2/sign_in", "200");
    await untilStatus("/", "302");

    const flags = [`--host-resolver-rules=MAP ${host} ${addressOf("n1")}`, "--no-proxy-server"];
    browser = await Browser.start(`/run/netns/muster-${fleet.name}-sw`, flags);
    const path = "/notes?a=1&b=%2F";
    const page = await browser.open(`https://${host}${path}`, { ignoreHTTPSErrors: true });
    await page.locator("#username").fill("ann");
    await page.locator("#password").fill("secret");
    await page.locator("#password").press("Enter");
    await page.waitForURL(`https://${host}${path}`);
    expect(await page.locator("body").innerText()).toBe(`${path} for ann`);

    await fleet.text("n1", "scale", "tools/sso", "0");
    await untilStatus("/", "503");
    expect(defined(await page.reload(), "a response").status()).toBe(503);
    const problem = `requests to ${host} fail: the verifier tools/sso has no ready replica`;
    for (const words of [["ingress"], ["ps", "-A"]])
      await waitFor(`muster ${words[0]} names the verifier`, async () => {
        const { out, errors } = await fleet.on("n1", ...words);
        return (out + errors).includes(problem) || notYet(out + errors);
      });
  });
});
