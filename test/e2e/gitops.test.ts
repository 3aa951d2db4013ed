/** Tests of the gitops add-on in labs, with a private repository behind an sshd on the switch. */
import { expect, test } from "bun:test";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { GitRepository } from "../git-repository.ts";
import { canRun } from "../integration/machine-needs.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { mustRun } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import { Fleet, registryHost } from "./fleet.ts";
import { Laptop } from "./sshd.ts";
import { isLong } from "../rounds.ts";

const isPossible = canRun("gitops", ["docker-registry", "skopeo", "umoci", "git", "ssh", "sshd"]);
const [serverAddress = ""] = registryHost.split(":");

/**
 * Starts an sshd that only serves the repository, to one key. Its accounts exist only in its own mount
 * namespace.
 */
async function serve(fleet: Fleet, { folder }: GitRepository): Promise<Bun.Subprocess> {
  const at = (name: string): string => join(fleet.directory, name);
  for (const key of ["key", "host-key", "other-key"])
    await mustRun(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", at(key)]);
  const sshd = Bun.which("sshd") ?? "";
  writeFileSync(at("passwd"), "git:*:0:0::/run:/bin/sh\nsshd:*:61100:61100::/run/sshd:/bin/false\n");
  const settings = [
    ...[
      `ListenAddress ${serverAddress}`,
      `HostKey ${at("host-key")}`,
      `AuthorizedKeysFile ${at("key.pub")}`,
      "StrictModes no",
      "PidFile none",
    ],
    ...["AuthenticationMethods publickey", "DisableForwarding yes", `ForceCommand git upload-pack ${folder}`],
    ...Object.entries({ "sshd-session": "SshdSessionPath", "sshd-auth": "SshdAuthPath" })
      .filter(([program]) => existsSync(join(dirname(sshd), program)))
      .flatMap(([program, key]) => [`${key} ${join(dirname(sshd), program)}`, "PerSourcePenalties no"]),
  ];
  writeFileSync(at("sshd_config"), `${settings.join("\n")}\n`);
  const start =
    'mount --bind "$1/passwd" /etc/passwd; mount -t tmpfs tmpfs /run; mkdir /run/sshd; exec "$2" -D -f "$1/sshd_config" -E "$1/sshd.log"';
  const inSwitch = ["nsenter", `--net=/run/netns/muster-${fleet.name}-sw`, "unshare", "--mount"];
  return Bun.spawn([...inSwitch, "sh", "-ec", start, "start", fleet.directory, sshd]);
}

async function labOf(machines: number) {
  const fleet = await Fleet.up("gitops", machines);
  let server: Bun.Subprocess | undefined;
  const end = async (): Promise<void> => {
    server?.kill("SIGKILL");
    await server?.exited;
    await fleet.down();
  };
  try {
    const repository = new GitRepository(join(fleet.directory, "shop"));
    server = await serve(fleet, repository);
    await pushExampleImages(fleet, { "git:1": { programs: { git: "git", ssh: "ssh" }, settings: [] } });
    const web = (replicas: number): string => `{ name: web, image: "${fleet.image}", replicas: ${replicas} }`;
    const job = `{ name: once, image: "${fleet.image}", command: [sh, -c, "true"], job: {} }`;
    const add = (hostKey: string) =>
      fleet.text(
        ...[
          "n1",
          "add",
          "gitops",
          "-n",
          "shop",
          `repository=git@${serverAddress}:shop.git`,
          "every=1s",
          `git-image=${registryHost}/git:1`,
        ],
        ...[`key=@${fleet.directory}/key`, `host-key=@${fleet.directory}/${hostKey}.pub`],
      );
    const shows = (machine: string, words: RegExp, command = "gitops") =>
      waitFor(`${command} prints ${words}`, async () => {
        const { out, errors } = await fleet.on(machine, "-n", "shop", ...command.split(" "));
        return words.test(out + errors) || notYet(out + errors);
      });
    const push = async (replicas: number): Promise<RegExp> => {
      const commit = await repository.commit({ "web.yaml": web(replicas), "once.yaml": job });
      return new RegExp(`commit ${commit.slice(0, 12)} .* is applied$`, "m");
    };
    const runs = async (machine: string) =>
      (await fleet.client(machine).runs({ namespace: "shop", name: "once" })).runs;
    return { fleet, repository, add, shows, push, runs, [Symbol.asyncDispose]: end };
  } catch (error) {
    await end();
    throw error;
  }
}

test.skipIf(!isPossible)(
  "a commit is applied, the machine of a paused gitops dies, and the next commit is applied after resume",
  async () => {
    await using lab = await labOf(3);
    const { fleet, add, shows, push } = lab;
    const first = await push(1);
    await add("other-key");
    await shows("n1", /stalled.*Host key verification failed/);
    await shows("n1", /gitops .*the repository cannot be fetched/, "ps");
    await add("host-key");
    await shows("n1", first);
    await shows("n1", /gitops .* ok$/m, "ps");
    await shows("n1", /ok/, "runs once");
    await fleet.text("n1", "gitops", "pause", "-n", "shop");
    const dead = (await fleet.inspect("n1", "shop/gitops")).replicas[0]?.nodeName ?? "";
    const other = dead === "n1" ? "n2" : "n1";
    await fleet.lab("kill", dead);
    const second = await push(2);
    await shows(other, new RegExp(`gitops +1/1 (?!.*${dead}).*GitOps is paused`), "ps");
    expect((await fleet.inspect(other, "shop/web")).desired).toBe(1);
    await shows(other, /resumed|was not paused/, "gitops resume");
    await shows(other, second);
    await shows(other, /web +2\/2/, "ps");
    expect(await lab.runs(other)).toHaveLength(1);
    const [, keyLine = ""] = readFileSync(join(fleet.directory, "key"), "utf8").split("\n");
    const shown = [
      await fleet.text(other, "inspect", "shop/gitops", "--json"),
      await fleet.text(other, "logs", "shop/gitops"),
    ];
    expect(shown.join()).not.toContain(keyLine);
  },
);

test.skipIf(!isPossible)(
  "a project folder keeps its data while a node, a laptop and GitOps apply the project in turn",
  async () => {
    await using lab = await labOf(1);
    const { fleet, repository, add, shows } = lab;
    const laptop = await Laptop.beside(fleet);
    const project = (folder: string): Record<string, string> => ({
      "compose.yaml": `name: shop
services:
  web:
    image: ${fleet.image}
    command: [sh, /start.sh]
    stop_grace_period: 1s
    volumes: ["${folder}:/data", "./start.sh:/start.sh"]
`,
      "start.sh": "echo started >> /data/log; exec sleep 600\n",
    });
    const [onNode = "", onLaptop = ""] = ["node", "laptop"].map((name) => {
      const folder = join(fleet.directory, `${name}-checkout`);
      mkdirSync(folder);
      for (const [file, text] of Object.entries(project("./data"))) writeFileSync(join(folder, file), text);
      return join(folder, "compose.yaml");
    });
    const remote = ["--host", "ssh://root@n1", "apply", "-f", onLaptop, "--wait"];
    const starts = (count: number) =>
      shows("n1", new RegExp(`^(started\\n){${count}}$`), "exec web -- cat /data/log");
    await fleet.text("n1", "apply", "-f", onNode, "--wait");
    await starts(1);
    const refusal = { code: 1, errors: expect.stringContaining("has its data in the host path") };
    expect(await laptop.run(...remote)).toMatchObject(refusal);
    expect(await fleet.on("n1", "apply", "-f", onLaptop)).toMatchObject(refusal);

    await fleet.text("n1", "stop", "shop/web", "--wait");
    await fleet.text("n1", "volume", "import", "shop/volume:data", join(dirname(onNode), "data"));
    await laptop.text(...remote, "--switch-data");
    await starts(2);
    expect(await fleet.text("n1", "apply", "-f", onNode)).toContain("unchanged");

    await repository.commit(project("./data"));
    await add("host-key");
    await shows("n1", /is applied$/m);
    await repository.commit(project("./renamed"));
    await shows("n1", /has its data in the volume data/);
    await starts(2);
  },
);

test.skipIf(!isPossible || !isLong)(
  "when the voter of two machines dies, nothing is applied until the store is recovered, and nothing is applied twice",
  async () => {
    await using lab = await labOf(2);
    const { fleet, add, shows, push } = lab;
    const first = await push(1);
    await add("host-key");
    await shows("n1", first);
    await shows("n1", /ok/, "runs once");
    const [voter = ""] = (await fleet.client("n1").stores.list("shop"))[0]?.voters ?? [];
    const other = voter === "n1" ? "n2" : "n1";
    await fleet.lab("kill", voter);
    const second = await push(2);
    await shows(other, /stalled.*muster store recover/, "logs gitops");
    await shows(other, first);
    await shows(other, /muster store recover/);
    expect((await fleet.inspect(other, "shop/web")).desired).toBe(1);
    await fleet.client(other).stores.recover({ namespace: "shop", name: "gitops" }, { lostAreOff: true });
    await shows(other, second);
    expect(await lab.runs(other)).toHaveLength(1);
  },
);
