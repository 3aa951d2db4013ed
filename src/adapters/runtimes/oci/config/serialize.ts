/**
 * Serializes a config for the OCI runtime. A JavaScript number rounds RLIM_INFINITY (2^64 - 1) up, and the
 * runtime would reject the rounded value as too large. The exact value is therefore restored in the JSON
 * text.
 */
export function configText(value: object): string {
  return JSON.stringify(value).replaceAll(/(?<!\\)":18446744073709552000/g, '":18446744073709551615');
}
