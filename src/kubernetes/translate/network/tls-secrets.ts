/** Translates a route's TLS Secret into the `certificate` of its host. No spec contains the key. */
import { digestOfPem, pemOfSecret } from "../../../client/ingress/certificate-document.ts";
import { readPair } from "../../../client/ingress/pem.ts";
import { anyHost } from "../../../model/ingress/site-values.ts";
import { memoized } from "../../memoized.ts";
import { documentKeyOf } from "../../objects/records.ts";
import type { Field } from "../field.ts";
import type { ObjectIndex } from "../object-index.ts";
import type { Route } from "./route.ts";

const faultsOf = memoized((_secret: object) => new Map<string, string | undefined>());

/** Returns why the Secret cannot be served for the host. Only the ingress checks the dates. */
export function secretFault(secret: object, host: string): string | undefined {
  const faults = faultsOf(secret);
  if (!faults.has(host)) {
    const pair = readPair(pemOfSecret(secret), host, undefined, { acceptsCommonName: true });
    faults.set(host, "fault" in pair ? pair.fault : undefined);
  }
  return faults.get(host);
}

export function certificateOf(
  { host: { value: host = anyHost }, secrets }: Route,
  index: ObjectIndex,
): Field<string> | undefined {
  if (host === anyHost) return undefined;
  const found = secrets.map((one) => ({ ...one, secret: index.get<object>("Secret", one.name.value) }));
  for (const { name, secret } of found)
    if (secret?.value !== undefined && secretFault(secret.value, host) === undefined)
      return name.with(`${documentKeyOf(secret.object).name}@${digestOfPem(pemOfSecret(secret.value))}`);
  for (const { name, secret } of found.filter(({ isListed }) => isListed))
    if (secret?.value === undefined)
      name.note(
        `secret/${name.value} does not exist; until it does, the ingress obtains its own certificate`,
      );
    else
      name.warning(
        `secret/${name.value} is not served for ${host}, because ${secretFault(secret.value, host)}: correct its tls.crt and tls.key; until then, the ingress obtains its own certificate`,
      );
  return undefined;
}
