// Follows a subject through service imports and the mappings of their exporters, to predict where a
// message can arrive.

import { matches } from "../subjects/overlap.ts";
import type { Account } from "./account.ts";
import type { AccountRegistry } from "./account-registry.ts";
import { importsByDestination, type ServiceImport, streamImportsOn } from "./imports.ts";

/** The most subjects that are followed for one message. Mappings can lead it in a circle. */
export const maxDestinations = 256;

export interface Destination {
  readonly account: Account;
  readonly subject: string;
}

/** Returns the subject in the exporting account, before that account's mappings. */
export function exportedSubject(one: ServiceImport, subject: string): string {
  return one.transform?.rewrite(subject) ?? (one.keepsSubject ? subject : one.to);
}

/**
 * `start` has the subject after mappings, and is part of the result. Returns null if there are too
 * many destinations.
 */
export function destinationsFrom(
  accounts: Pick<AccountRegistry, "find">,
  start: Destination,
): readonly Destination[] | null {
  const found = [start];
  for (const from of found) {
    for (const next of nextDestinations(accounts, from)) {
      const isNew = !found.some(
        (one) => one.account === next.account && one.subject === next.subject,
      );
      if (isNew && found.push(next) > maxDestinations) {
        return null;
      }
    }
  }
  return found;
}

function nextDestinations(
  accounts: Pick<AccountRegistry, "find">,
  from: Destination,
): Destination[] {
  return from.account.serviceImportsOn(from.subject).flatMap((one) => {
    const account = accounts.find(one.exporter);
    return account === null
      ? []
      : account.mappings
          .destinationsOf(exportedSubject(one, from.subject))
          .map((subject) => ({ account, subject }));
  });
}

/**
 * Returns the subjects in `home` whose messages its service imports take to the target. An
 * exporter's mappings are not reversed.
 */
export function subjectsLeadingTo(
  accounts: Pick<AccountRegistry, "find">,
  home: Account,
  target: Destination,
): string[] {
  const importers = new Set([home]);
  for (const { importsAndExports } of importers) {
    for (const { exporter } of importers.size < maxDestinations
      ? importsAndExports.serviceImports
      : []) {
      importers.add(accounts.find(exporter) ?? home);
    }
  }
  const found = [target];
  for (const to of found) {
    for (const account of found.length < maxDestinations ? importers : []) {
      for (const subject of importedSubjects(account, to)) {
        found.push({ account, subject });
      }
    }
  }
  const arrives = (start: Destination): boolean =>
    destinationsFrom(accounts, start)?.some(
      (one) => one.account === target.account && one.subject === target.subject,
    ) === true;
  return found.filter((one) => one.account === home && arrives(one)).map((one) => one.subject);
}

function importedSubjects(importer: Account, { account, subject }: Destination): string[] {
  return importsByDestination
    .candidates(importer.importsAndExports.serviceImports, subject)
    .filter((one) => one.exporter === account.name && matches(one.to, subject))
    .map(
      (one) =>
        one.transform?.reversed()?.rewrite(subject) ?? (one.keepsSubject ? subject : one.from),
    );
}

/**
 * Returns the subjects under which a message of another account arrives in `home`, through stream
 * imports or service imports.
 */
export function subjectsArrivingFrom(
  accounts: Pick<AccountRegistry, "find">,
  home: Account,
  source: Destination,
): string[] {
  const { account, subject } = source;
  const forwarded = destinationsFrom(accounts, source)?.filter((one) => one.account === home) ?? [];
  return streamImportsOn(home.streamImports, account.name, subject)
    .map(({ from, to, transform }) => transform?.rewrite(subject) ?? (from === to ? subject : to))
    .concat(forwarded.map((one) => one.subject));
}
