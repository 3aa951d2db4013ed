/** Tests the README's quick start and a lab with cgroup v2, in the places where a new user runs them. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { addAddress, applyCommand, get, httpd } from "./guest/agent.ts";
import { canRunGuest, Guest } from "./guest/guest.ts";

/** Starts Docker, whose service is masked, with an image that has only the links into /usr. */
const startDocker = `systemd-run --service-type notify --property Delegate=yes dockerd
tar --create --directory / --no-recursion bin sbin lib lib64 run tmp var var/run | docker import - links`;

/** The commands that run the file /root/script. */
const places = {
  "a login session": "runuser --login root --command 'bash -e -o pipefail /root/script'",
  // As in many development containers, PID 1 reaps no zombies.
  "a privileged container": `docker run --detach --name box --privileged \\
      -v /usr:/usr:ro -v /etc:/etc:ro -v /root:/root -v /var/lib links sleep infinity
    trap 'docker rm --force --volumes box' EXIT
    docker exec box bash -e -o pipefail /root/script`,
};

const limitsIn = (pattern: string): string => `cat /sys/fs/cgroup/${pattern}/{memory,memory.swap}.max`;
const limits = `${32 * 2 ** 20}\n0`;

const quickStart = (inspection: string): string => `muster up --detach
muster image load /root/image --name busybox:1.37
muster apply -f /usr/share/doc/muster/examples/site.yaml --wait
${get} localhost:8080
${inspection}
muster delete site --wait
muster down`;

const n1 = "muster lab exec n1 -- muster";
const lab = `muster lab up 1
${n1} image load /root/image --name busybox:1
${applyCommand("web", { ...httpd, resources: { cpu: "500m", memory: "32Mi" } }, `${n1} apply --wait`)}
echo before $(${limitsIn("muster-lab/n1/web-0-*")})
muster lab kill n1
echo off $(find /sys/fs/cgroup/muster-lab -mindepth 1 -type d)
muster lab start n1
for attempt in {1..30}; do ! ${n1} exec web -- true || break; sleep 2; done
echo after $(${limitsIn("muster-lab/n1/web-0-*")})
muster lab down
echo left $(find /sys/fs/cgroup -name 'muster-lab*')`;

async function runIn(guest: Guest, place: string, script: string): Promise<string> {
  return guest.text(`cat >/root/script <<'SCRIPT'\n${script}\nSCRIPT\n${place} 2>&1`);
}

describe.skipIf(!canRunGuest())("with cgroup v2", () => {
  let guest: Guest;
  beforeAll(async () => {
    guest = await Guest.boot();
    await guest.text(`${addAddress}\n${startDocker}`);
  });
  afterAll(() => guest?.remove());

  for (const [name, place] of Object.entries(places)) {
    test(`the quick start in ${name} serves a page within its memory limit, and leaves no cgroup`, async () => {
      const output = await runIn(guest, place, quickStart(`shopt -s globstar; ${limitsIn("**/site-0-*")}`));
      expect(output).toMatch(new RegExp(`^hello from site-\\d\n${limits}$`, "m"));
      await guest.until("! find /sys/fs/cgroup -name 'muster*' | grep .");
      await guest.text("rm -rf /var/lib/muster");
    });

    test(`a lab in ${name} enforces limits before and after a power cut, and leaves no cgroup`, async () => {
      const lines = (await runIn(guest, place, lab)).match(/^(before|off|after|left)\b.*/gm);
      const inLine = limits.replace("\n", " ");
      expect(lines).toEqual([`before ${inLine}`, "off", `after ${inLine}`, "left"]);
    });
  }
});

describe.skipIf(!canRunGuest())("without the memory controller, as on a Raspberry Pi", () => {
  let guest: Guest;
  beforeAll(async () => {
    guest = await Guest.boot(["cgroup_disable=memory"]);
    await guest.text(addAddress);
  });
  afterAll(() => guest?.remove());

  test("the quick start serves a page, with a warning that names the remedy", async () => {
    const output = await runIn(guest, places["a login session"], quickStart("muster top"));
    expect(output).toContain("cgroup_enable=memory");
    expect(output).toMatch(/^hello from site-\d$/m);
    expect(output).toMatch(/site\/0 .* unknown /);
  });
});
