/** Translates `imagePullSecrets` into registry logins. No message quotes a Secret's content. */
import type { Secret } from "kubernetes-types/core/v1";
import * as v from "valibot";
import { registryPattern } from "../../../model/images/pull-access.ts";
import { parseJson } from "../../../wire/encoding/json.ts";
import { configNameOf } from "../names.ts";
import type { ObjectIndex } from "../object-index.ts";
import type { Workload } from "../workload.ts";
import type { References } from "./references.ts";

/** Leaves most of a workload's configs to its files and variables. */
const loginsMax = 128;

const text = v.nullish(v.string(), "");
const authsSchema = v.record(v.string(), v.object({ auth: text, username: text, password: text }));

export function addPullLogins(workload: Workload, index: ObjectIndex, references: References): void {
  for (const name of index.pullSecretsOf(workload)) {
    const secret = index.get<Secret>("Secret", name.value);
    if (secret?.value === undefined) {
      name.note("the Secret does not exist yet, so images are pulled without it");
      continue;
    }
    const auths = authsOf(secret.value);
    if (auths === undefined)
      name.warning(
        "is ignored, because the Secret has no registry login: create it with kubectl create secret docker-registry",
      );
    for (const [key, { auth, username, password }] of Object.entries(auths ?? {})) {
      const content = auth === "" ? `${username}:${password}` : Buffer.from(auth, "base64").toString();
      const registry = registryOf(key);
      if (references.configs.size >= loginsMax)
        name.warning(`only the first ${loginsMax} logins of a pod are used: remove the other registries`);
      else if (registryPattern.test(registry) && /^[^\0:]*:[^\0]+$/.test(content) && content.isWellFormed())
        references.configs.set(
          configNameOf("login", secret.object.name, registry),
          name.with({ content, registry, secret: true }),
        );
      else name.warning("has an entry that is ignored, because it lacks a valid registry or a password");
    }
  }
}

function authsOf({ type, data = {} }: Secret): v.InferOutput<typeof authsSchema> | undefined {
  const read = (key: string): string => Buffer.from(data[key] ?? "", "base64").toString();
  if (type === "kubernetes.io/dockercfg") return parseJson(authsSchema, read(".dockercfg"));
  if (type !== "kubernetes.io/dockerconfigjson") return undefined;
  return parseJson(v.object({ auths: authsSchema }), read(".dockerconfigjson"))?.auths;
}

/** Returns `docker.io` for a key such as `https://index.docker.io/v1/`. */
function registryOf(key: string): string {
  return key
    .toLowerCase()
    .replace(/^https?:\/\//, "")
    .replace(/^([^/]*)\/v[12](?=\/|$)/, "$1")
    .replace(/^(index|registry-1)\.docker\.io(?=\/|$)/, "docker.io")
    .replace(/\/$/, "");
}
