/** Runs the `git` container's script with the local git, against a private HTTPS repository on loopback. */
import { afterAll, afterEach, expect, test } from "bun:test";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { GitRepository } from "../git-repository.ts";
import type { Values } from "../../src/addons/addon.ts";
import { fetchScript } from "../../src/addons/gitops/checkout.ts";
import { readCommit } from "../../src/addons/gitops/declarations.ts";
import { fetchVariables, gitops } from "../../src/addons/gitops/gitops.ts";
import { sparseCheckOut } from "../../src/addons/gitops/sparse.ts";

const directory = mkdtempSync(join(tmpdir(), "muster-git-"));
const repository = new GitRepository(join(directory, "shop"));
const token = "s3cret $(x) %s \\n";
const [key, cert] = [join(directory, "key"), join(directory, "cert")];
const request =
  "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=git -addext subjectAltName=IP:127.0.0.1";
Bun.spawnSync(["openssl", ...request.split(" "), "-keyout", key, "-out", cert]);

const server = Bun.serve({
  hostname: "127.0.0.1",
  port: 0,
  tls: { key: Bun.file(key), cert: Bun.file(cert) },
  async fetch(asked) {
    if (asked.headers.get("authorization") !== `Basic ${btoa(`ann:${token}`)}`)
      return new Response("", { status: 401, headers: { "www-authenticate": "Basic" } });
    const isList = asked.method === "GET";
    const words = [
      "git",
      "upload-pack",
      "--stateless-rpc",
      ...(isList ? ["--advertise-refs"] : []),
      repository.folder,
    ];
    const env = { PATH: process.env["PATH"], GIT_PROTOCOL: "version=2" };
    const { stdout } = Bun.spawn(words, { stdin: await asked.bytes(), env });
    return new Response(stdout, {
      headers: { "content-type": `application/x-git-upload-pack-${isList ? "advertisement" : "result"}` },
    });
  },
});

const shells: Bun.Subprocess[] = [];
afterEach(async () => {
  for (const shell of shells) shell.kill("SIGKILL");
  await Promise.all(shells.splice(0).map(({ exited }) => exited));
});
afterAll(async () => {
  await server.stop(true);
  rmSync(directory, { recursive: true });
});

const { signal } = new AbortController();
const self = { namespace: "shop", name: "gitops" };

/** `settings` are lines of git's global configuration. */
function started(values: Values = {}, secret = token, settings = "") {
  const HOME = mkdtempSync(join(directory, "home-"));
  const [SECRETS, EXCHANGE] = [join(HOME, "secrets"), join(HOME, "exchange")];
  mkdirSync(SECRETS);
  writeFileSync(join(HOME, ".gitconfig"), settings);
  writeFileSync(join(SECRETS, "token"), secret);
  const all = { repository: `${server.url}shop`, user: "ann", ca: readFileSync(cert, "utf8"), ...values };
  shells.push(
    Bun.spawn(["sh", "-c", fetchScript], {
      cwd: HOME,
      env: { ...fetchVariables(all), PATH: process.env["PATH"], HOME, SECRETS, EXCHANGE },
    }),
  );
  const checkOut = sparseCheckOut({ self, values, signal }, EXCHANGE);
  return () => checkOut(signal);
}

test("each request gets the head of the branch, even after a force push", async () => {
  const head = started();
  const first = await repository.commit({ "a.yaml": "a" });
  expect(await head()).toMatchObject({ commit: first, subject: "change a.yaml" });
  expect(readdirSync((await head()).folder)).toEqual(["a.yaml"]);
  repository.git("branch", "old");
  const forced = await repository.commit({ "a.yaml": undefined, "b.yaml": "b" }, "--amend");
  const { commit, folder } = await head();
  expect([commit, readdirSync(folder)]).toEqual([forced, ["b.yaml"]]);
  expect((await started({ branch: "old" })()).commit).toBe(first);
});

test("an error includes git's message but not the token", async () => {
  await expect(started({ branch: "none" })()).rejects.toThrow("the repository has no refs/heads/none");
  await expect(started({ ca: "" })()).rejects.toThrow(/certificate/);
  const refusal = String(await started({}, "wr0ng")().catch((error: unknown) => error));
  expect(refusal).toContain("Authentication failed");
  expect(refusal).not.toContain("wr0ng");
});

test("a repository URL must have a supported form and no credentials", () => {
  const fault = (url: string) => gitops.parameters[0]?.fault?.(url);
  const good = [
    "https://example.org/a/b.git",
    "git@example.org:a/b.git",
    "ssh://git@example.org:2222/a",
    "git://[::1]/a",
  ];
  expect(good.filter(fault)).toEqual([]);
  const bad = [
    "https://t0ken@example.org/a",
    "ssh://a:b@example.org/a",
    "https://example.org/a?token=x",
    "file:///a/b",
    "/a",
    "ext::a",
    "--upload-pack=a",
  ];
  expect(bad.filter(fault)).toEqual(bad);
});

const filesIn = (folder: string): readonly string[] =>
  Bun.spawnSync(["find", ".", "!", "-type", "d", "-printf", "%P\n"], { cwd: folder })
    .stdout.toString()
    .trim()
    .split("\n")
    .toSorted();

test.each([
  ["without filters", "sha1", false, 2],
  ["with filters", "sha256", true, 2],
  ["that does not send individual files", "sha1", true, 0],
])(
  "from a server %s, only the files that path needs are checked out (%s)",
  async (_, format, hasFilter, protocol) => {
    const mono = new GitRepository(mkdtempSync(join(directory, "mono-")), `--object-format=${format}`);
    mono.git("config", "uploadpack.allowFilter", String(hasFilter));
    const needed = {
      "apps/[a] b/compose.yaml":
        'include: [../../shared/db.yaml]\nservices: { web: { image: web, volumes: ["./conf:/conf:ro"] } }',
      "lib/db.yaml": "services: { db: { image: db, env_file: ../db.env } }",
      "db.env": "A=b",
      "etc/web/web.conf": "text",
    };
    await mono.commit({ ...needed, "apps/a b/other": "", "lib/other": "", "assets/clip": "large" });
    symlinkSync("lib", join(mono.folder, "shared"));
    symlinkSync("../../etc/web", join(mono.folder, "apps/[a] b/conf"));
    const commit = await mono.commit({});
    // Delete the blob, so that the server fails if it has to send this file.
    const clip = mono.git("rev-parse", "HEAD:assets/clip");
    if (hasFilter && protocol === 2)
      rmSync(join(mono.folder, ".git/objects", clip.slice(0, 2), clip.slice(2)));
    const values = { repository: `file://${mono.folder}`, path: "./apps/[a] b/" };
    const head = started(values, token, `[protocol]\nversion = ${protocol}\n`);
    for (const checkout of [await head(), await head()]) {
      expect(checkout.commit).toBe(commit);
      expect(filesIn(checkout.folder)).toEqual(
        [...Object.keys(needed), "apps/[a] b/conf", "shared"].toSorted(),
      );
      expect((await readCommit({ self, values, signal }, checkout.folder)).specs).toHaveLength(2);
    }
  },
);

test("Git LFS files are not downloaded", async () => {
  await repository.commit({ ".gitattributes": "*.png filter=lfs", "logo.png": "pointer" });
  const filter = '[filter "lfs"]\nrequired = true\nsmudge = printenv GIT_LFS_SKIP_SMUDGE >/dev/null && cat\n';
  expect(filesIn((await started({}, token, filter)()).folder)).toContain("logo.png");
});

test("a token is rejected unless the URL is https://", () => {
  const fault = (scheme: string) =>
    gitops.fault?.({ self, values: { repository: `${scheme}://example.org/a` }, secrets: ["token"] });
  expect(["https", "http", "git"].filter(fault)).toEqual(["http", "git"]);
});
