/**
 * Tests of network volumes against Linux's NFS server and Samba. The host's kernel may lack both
 * protocols, so the servers and the mount code run in one emulated guest, which has no network device.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { cpioArchive } from "../../src/adapters/runtimes/vm/prepare/cpio.ts";
import {
  bootImage,
  findKernel,
  type KernelTree,
  readModules,
} from "../../src/adapters/runtimes/vm/prepare/kernel-tree.ts";
import { programOutput, runProgram } from "../../src/linux/run-program.ts";
import { defined } from "../../src/model/assert.ts";
import type { RemoteSource } from "../../src/model/storage/sources.ts";
import { kernelPackage, missingKernel } from "../vm-guest.ts";
import { hasPrograms } from "./machine-needs.ts";
import type { Outcome } from "./network-volumes-guest.ts";

const sources = {
  nfs3: { type: "nfs", device: "nas.example:/export/files", options: "defaults,_netdev,nolock" },
  nfs4: { type: "nfs", device: ":/export/files", options: "addr=nas.example,nfsvers=4" },
  smb: {
    type: "cifs",
    device: "//nas.example/files",
    options: "username=scan,password=top,,secret,uid=1000",
  },
  refused3: { type: "nfs", device: "nas.example:/export/private", options: "nolock" },
  refused4: { type: "nfs4", device: "nas.example:/export/private" },
  password: { type: "cifs", device: "//nas.example/files", options: "username=scan,password=mistyped" },
} satisfies Record<string, RemoteSource>;
type Outcomes = Record<keyof typeof sources, Outcome>;

/** scripts/system-tools.sh unpacks the servers' packages here. */
const servers = join(import.meta.dir, "../../.tools/file-servers");
const serverPrograms = ["rpcbind", "exportfs", "rpc.mountd", "rpc.nfsd", "smbd"].map(
  (name) => Bun.which(join(servers, "sbin", name)) ?? join(servers, "usr/sbin", name),
);

/** The guest cannot load modules on demand, so the list includes the algorithms and the character set of SMB. */
const moduleNames = [
  ...["ecb", "cmac", "ctr", "ccm", "ghash_generic", "gcm", "sha512_generic", "nls_utf8"],
  ...["nfsd", "nfsv3", "nfsv4", "cifs"],
];

const kernelArguments = [
  // The kernel's check of the timer interrupt can fail on a busy host.
  ...["console=ttyS0", "quiet", "panic=-1", "no_timer_check"],
  // These make the emulation faster.
  ...["mitigations=off", "cryptomgr.notests", "init_on_alloc=0", "norandmaps"],
];

/** A reboot ends QEMU. Unlike a kernel panic, it leaves a failed command at the end of the console. */
const init = `#!/bin/busybox sh
set -ex
/bin/busybox --install -s /bin
trap 'reboot -f' EXIT
mkdir -p /dev /proc /tmp /run /var/run /var/lib/nfs /var/lib/samba/private /var/cache/samba /var/log/samba /run/samba
mkdir -p /export/files /export/private
mount -t devtmpfs dev /dev
mount -t proc proc /proc
mount -t tmpfs files /export/files
mount -t tmpfs private /export/private
hostname nas.example
ip link set lo up
for module in /modules/*; do insmod $module; done

mount -t nfsd nfsd /proc/fs/nfsd
touch /var/lib/nfs/etab
rpcbind
exportfs -a
rpc.mountd
rpc.nfsd --grace-time 10 1

smbd --foreground --debug-stdout &
until netstat -ltn | grep -q ':445 '; do kill -0 $!; sleep 1; done

bun /guest.js </sources.json >/outcomes
cat /outcomes >/dev/ttyS1
`;

const ntHash = Bun.MD4.hash(Buffer.from("top,secret", "utf16le"), "hex");
const configuration = {
  "etc/hosts": "127.0.0.1 localhost nas.example\n",
  "etc/passwd": "root:x:0:0::/:\n_rpc:x:100:100::/:\nscan:x:1000:1000::/:\nnobody:x:65534:65534::/:\n",
  "etc/services": "nfs 2049/tcp\nsunrpc 111/tcp portmapper\nsunrpc 111/udp portmapper\n",
  "etc/protocols": "tcp 6\nudp 17\n",
  "etc/netconfig":
    "udp tpi_clts v inet udp - -\ntcp tpi_cots_ord v inet tcp - -\nlocal tpi_cots_ord - loopback - - -\n",
  "etc/exports":
    "/export/files 127.0.0.1(rw,no_subtree_check,fsid=1)\n/export/private 127.0.0.2(rw,no_subtree_check,fsid=2)\n",
  "etc/samba/smbpasswd": `scan:1000:${"X".repeat(32)}:${ntHash}:[UX         ]:LCT-00000001:\n`,
  "etc/samba/smb.conf": `[global]
passdb backend = smbpasswd:/etc/samba/smbpasswd
interfaces = 127.0.0.1/8
load printers = no
[files]
path = /export/files
read only = no
`,
};

async function buildInitrd(kernel: KernelTree): Promise<Buffer> {
  const bundle = await Bun.build({
    entrypoints: [join(import.meta.dir, "network-volumes-guest.ts")],
    target: "bun",
  });
  const files: Record<string, Buffer | string> = {
    ...configuration,
    init,
    "sources.json": JSON.stringify(sources),
    "guest.js": await defined(bundle.outputs[0], "the bundle").text(),
  };
  for (const [index, [name, content]] of [...(await readModules(kernel, moduleNames))].entries())
    files[`modules/${100 + index}-${name}.ko`] = content;
  const libraries = join(servers, "usr/lib/x86_64-linux-gnu");
  const env = { ...process.env, LD_LIBRARY_PATH: `${libraries}:${libraries}/samba` };
  for (const program of [
    defined(Bun.which("busybox") ?? undefined, "busybox"),
    process.execPath,
    ...serverPrograms,
  ]) {
    files[`bin/${basename(program)}`] = readFileSync(program);
    // For a static program, ldd fails and names no library.
    for (const library of (await runProgram(["ldd", program], { env })).stdout.match(/\/\S+(?= \(0x)/g) ?? [])
      files[library.replace(servers, "")] ??= readFileSync(library);
  }
  return cpioArchive(Object.entries(files).map(([path, content]) => ({ kind: "file", path, content })));
}

async function runGuest(directory: string): Promise<Outcomes> {
  await programOutput(["dpkg-deb", "--extract", kernelPackage(), directory]);
  const kernel = defined(findKernel(directory), "the package's kernel");
  writeFileSync(join(directory, "kernel"), await bootImage(kernel));
  writeFileSync(join(directory, "initrd"), await buildInitrd(kernel));
  const log = await programOutput([
    ...["setpriv", "--pdeathsig", "KILL", "qemu-system-x86_64", "-nodefaults", "-no-reboot"],
    ...["-accel", "tcg", "-cpu", "Nehalem", "-m", "1536", "-display", "none"],
    ...["-kernel", join(directory, "kernel"), "-initrd", join(directory, "initrd")],
    ...["-append", kernelArguments.join(" ")],
    ...["-serial", "stdio", "-serial", `file:${join(directory, "outcomes")}`],
  ]);
  const outcomes = readFileSync(join(directory, "outcomes"), "utf8");
  if (outcomes !== "") return JSON.parse(outcomes);
  console.warn(log);
  // The summary of check.sh shows only the first lines of an error.
  throw new Error(
    `the guest stopped early; its console ends with:\n${log.split("\n").slice(-14).join("\n")}`,
  );
}

if (process.arch !== "x64") console.warn("skipped NFS and SMB servers: their guest needs an x86-64 host");

describe.if(
  process.arch === "x64" &&
    hasPrograms("NFS and SMB servers", [
      "qemu-system-x86_64",
      "busybox",
      ...serverPrograms,
      ...missingKernel(),
    ]),
)("with real NFS and SMB servers", () => {
  let directory: string;
  let outcomes: Outcomes;

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "muster-file-servers-"));
    outcomes = await runGuest(directory);
  });
  afterAll(() => rmSync(directory, { recursive: true }));

  test.each([
    ["NFS 3", "nfs3", ["vers=3", "hard", "nolock"]],
    ["NFS 4", "nfs4", ["vers=4.0", "hard"]],
    ["SMB", "smb", ["vers=3.1.1", "soft", "uid=1000"]],
  ] as const)("a file written to an %s volume is on the server after the unmount", (_, id, options) => {
    expect(outcomes[id]).toEqual({
      options: expect.arrayContaining(["nosuid", "nodev", ...options]),
      onServer: `written through ${id}`,
      mountsLeft: [],
    });
  });

  test.each([
    ["an NFS 3", "refused3"],
    ["an NFS 4", "refused4"],
  ] as const)("the error for %s export that excludes this machine names that cause", (_, id) => {
    expect(outcomes[id]).toEqual({
      error: expect.stringContaining("the addresses that the export allows"),
      mountsLeft: [],
    });
  });

  test("the error for a wrong SMB password names that cause, and omits the password", () => {
    expect(outcomes.password).toEqual({
      error: expect.stringContaining("check the user and password"),
      mountsLeft: [],
    });
    expect(outcomes.password.error).not.toContain("mistyped");
  });
});
