/** Tests scripts/system-tools.sh on a distribution that lacks some of Debian's packages. apt is a fake. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { root } from "./tree.ts";

/** Only apt-get is installed. The distribution lacks `$LACKS`, and Debian's archive lacks nothing. */
const fakes = String.raw`
say() { echo "$*"; }
fail() { echo "error: $*"; exit 1; }
has() { [ "$1" = apt-get ]; }
lacks() { [[ $* != *Dir::Etc* && " $* " =~ \ ($LACKS)\  ]]; }
apt-cache() { ! lacks "$@" && printf 'Filename: x\n  Depends: linux-image-6\n'; }
apt-get() {
  echo "$*" >>"$tools/calls"
  [[ $* != *Dir::Etc* || $DEBIAN = reachable ]] && ! lacks "$@" || return 100
  [[ $* != *" download "* ]] || touch package.deb
}
dpkg() { echo amd64; }
install_packages() { apt install "$@" || fail "cannot install: $*"; }
unpack_program() { ! lacks "$1" || fail "cannot unpack $1"; }
unpack_tree() { ! lacks "$@" || fail "cannot unpack $*"; }`;

const ubuntu = "linux-image-cloud-amd64|chromium|kubectl|kubernetes-client|promtool|nats-server|wasi-libc";

let tools: string;
beforeEach(() => {
  tools = mkdtempSync(join(tmpdir(), "muster-tools-"));
  mkdirSync(join(tools, "bin"));
});
afterEach(() => rmSync(tools, { recursive: true }));

function install(set: string, LACKS: string, DEBIAN = "reachable"): { code: number | null; out: string } {
  const script = `set -euo pipefail; source "$0"; ${fakes}\ninstall_tools_for_${set}`;
  const { exitCode, stdout } = Bun.spawnSync(["bash", "-c", script, join(root, "scripts/system-tools.sh")], {
    env: { PATH: process.env["PATH"], tools, LACKS, DEBIAN },
  });
  return { code: exitCode, out: `${stdout}` };
}

test("on Ubuntu, the setup names the packages that it leaves out, and installs the others", () => {
  const { code, out } = install("all", ubuntu);
  expect(code).toBe(0);
  for (const name of ["chromium", "kubernetes-client", "nats-server"])
    expect(out).toContain(`has no package ${name};`);
  expect(readFileSync(join(tools, "calls"), "utf8")).toMatch(/ install .* mmdebstrap /);
});

test("on Ubuntu, the guest kernel comes from Debian's archive", () => {
  expect(install("all", ubuntu).code).toBe(0);
  expect(readFileSync(join(tools, "calls"), "utf8")).toMatch(/Dir::Etc.* download linux-image-6$/m);
  expect(existsSync(join(tools, "vm-kernel.deb"))).toBe(true);
});

test("without Debian's kernel, the setup succeeds and says that the VM tests are skipped", () => {
  expect(install("all", ubuntu, "unreachable")).toEqual({
    code: 0,
    out: expect.stringContaining("the tests with a VM are skipped"),
  });
  expect(existsSync(join(tools, "vm-kernel.deb"))).toBe(false);
});

test("a missing package that agents need fails the setup", () => {
  expect(install("agents", "conmon")).toEqual({ code: 1, out: expect.stringContaining("cannot install") });
});
