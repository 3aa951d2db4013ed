/**
 * Reads registry credentials from Docker's config.json (written by `docker login`) or from a credential
 * helper named in that file.
 */
import { readFile } from "node:fs/promises";
import * as v from "valibot";
import { isErrno } from "../../../linux/files.ts";
import type { Logger } from "../../../ports/logger.ts";
import { queryHelper, type FoundLogin, type Login } from "./credential-helper.ts";

const entrySchema = v.object({
  auth: v.optional(v.string(), ""),
  username: v.optional(v.string()),
  password: v.optional(v.string()),
  identitytoken: v.optional(v.string(), ""),
});

const configSchema = v.object({
  auths: v.optional(v.record(v.string(), entrySchema), {}),
  credsStore: v.optional(v.string(), ""),
  credHelpers: v.optional(v.record(v.string(), v.string()), {}),
});

type DockerConfig = v.InferOutput<typeof configSchema>;

/** The key under which credential helpers store Docker Hub's login. */
const dockerHubKey = "https://index.docker.io/v1/";
const dockerHubKeys = [dockerHubKey, "index.docker.io", "docker.io", "registry-1.docker.io"];
const emptyConfig: DockerConfig = { auths: {}, credsStore: "", credHelpers: {} };

export class DockerCredentials {
  readonly #log: Pick<Logger, "warn">;
  readonly #path: string | undefined;

  constructor(ports: { readonly log: Pick<Logger, "warn"> }, path: string | undefined) {
    this.#log = ports.log;
    this.#path = path;
  }

  /**
   * Returns the login for `registry`, which is the host as written in image references. The result is not
   * cached, because logins change.
   */
  async loginFor(registry: string, signal: AbortSignal): Promise<FoundLogin> {
    const config = await this.#read();
    const helper = helperFor(config, registry);
    const key = registry === "docker.io" ? dockerHubKey : registry;
    const fromHelper = helper === "" ? {} : await queryHelper(helper, key, signal);
    if (fromHelper.login !== undefined) return fromHelper;
    const login = entriesFor(config.auths, registry)
      .map(loginOf)
      .find((one) => one !== undefined);
    return login === undefined ? fromHelper : { login };
  }

  async #read(): Promise<DockerConfig> {
    if (this.#path === undefined) return emptyConfig;
    try {
      const json: unknown = JSON.parse(await readFile(this.#path, "utf8"));
      return v.parse(configSchema, json);
    } catch (error) {
      const isAbsent = isErrno(error, "ENOENT");
      // Do not log the error, because its message may quote passwords from the file.
      if (!isAbsent)
        this.#log.warn("cannot read or parse the registry credentials file; continuing without credentials", {
          path: this.#path,
        });
      return emptyConfig;
    }
  }
}

function loginOf(entry: v.InferOutput<typeof entrySchema>): Login | undefined {
  const { auth, identitytoken, username, password } = entry;
  if (identitytoken !== "") return { kind: "identity-token", token: identitytoken };
  const plain = Buffer.from(auth, "base64").toString();
  const colon = plain.indexOf(":");
  if (colon > 0) return { kind: "password", user: plain.slice(0, colon), password: plain.slice(colon + 1) };
  if (username === undefined || password === undefined) return undefined;
  return { kind: "password", user: username, password };
}

/** Returns the registry's credential helper, else the default one, else an empty string. */
function helperFor(config: DockerConfig, registry: string): string {
  return entriesFor(config.credHelpers, registry)[0] ?? config.credsStore;
}

/**
 * Returns the entries for a registry. As in Docker, a URL key such as `https://reg.example/v1/` matches by
 * its host.
 */
function entriesFor<T>(entries: Readonly<Record<string, T>>, registry: string): readonly T[] {
  const keys = registry === "docker.io" ? dockerHubKeys : [registry];
  const all = Object.entries(entries);
  const exact = keys.flatMap((key) => all.filter(([name]) => name === key));
  const hosts = new Set(keys.map(hostOf));
  return [...exact, ...all.filter(([name]) => hosts.has(hostOf(name)))].map(([, entry]) => entry);
}

function hostOf(key: string): string {
  return key
    .replace(/^https?:\/\//, "")
    .replace(/\/.*$/, "")
    .toLowerCase();
}
