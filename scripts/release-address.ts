/** The address at which a release folder will be published. */
import { join } from "node:path";
import { version } from "../package.json";
import { parseReleaseUrl } from "../src/cli/machine/nodes/add/release.ts";

/** The release that the tests install. They serve it on the loopback interface of their own network namespace. */
export const testRelease = {
  directory: join(import.meta.dir, "../dist/test-release"),
  url: "http://127.0.0.1:7449/test-release",
};

/** Returns MUSTER_RELEASE_URL, or else the address of this version's release in the workflow's repository. */
export function releaseUrl(env: Readonly<Record<string, string | undefined>>): string {
  const { MUSTER_RELEASE_URL: given, GITHUB_SERVER_URL: server, GITHUB_REPOSITORY: repository } = env;
  if (given) return parseReleaseUrl(given);
  if (server && repository) return parseReleaseUrl(`${server}/${repository}/releases/download/v${version}`);
  throw new Error("a release needs its download address in MUSTER_RELEASE_URL");
}
