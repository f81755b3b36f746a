// Formats and parses the dates of HTTP (RFC 9110, 5.6.7), as seconds since 1970.

import { goTime, parseGoTime } from "./go-time.ts";

const nanosPerSecond = 1_000_000_000n;
const secondsPerDay = 86_400;
const months = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(" ");
/** 1970 began on a Thursday. */
const weekdays = "Thu Fri Sat Sun Mon Tue Wed".split(" ");
const forms = [
  /^\w{3}, (?<day>\d\d) (?<month>\w{3}) (?<year>\d{4}) (?<time>[\d:]{8}) GMT$/,
  /^\w{6,9}, (?<day>\d\d)-(?<month>\w{3})-(?<year>\d\d) (?<time>[\d:]{8}) GMT$/,
  /^\w{3} (?<month>\w{3}) (?<day>[ \d]\d) (?<time>[\d:]{8}) (?<year>\d{4})$/,
];

export function httpDate(seconds: number): string {
  const [year, month, day, time] = goTime(BigInt(seconds) * nanosPerSecond).split(/[-TZ]/);
  const weekday = weekdays.at(Math.floor(seconds / secondsPerDay) % weekdays.length);
  return `${weekday}, ${day} ${months[Number(month) - 1]} ${year} ${time} GMT`;
}

/** Returns null if the text is invalid. */
export function parseHttpDate(text: string): number | null {
  const {
    day = "",
    month = "",
    year = "",
    time = "",
  } = forms.map((form) => form.exec(text)).find(Boolean)?.groups ?? {};
  const fullYear = year.padStart(4, Number(year) < 70 ? "20" : "19");
  const monthNumber = `${months.indexOf(month) + 1}`.padStart(2, "0");
  return wholeSecondsOf(`${fullYear}-${monthNumber}-${day.replace(" ", "0")}T${time}Z`);
}

/** Reduces a time in RFC 3339 to the precision of HTTP. Returns null if it is invalid. */
export function wholeSecondsOf(time: string): number | null {
  const nanos = parseGoTime(time);
  return nanos === null ? null : Number(nanos / nanosPerSecond);
}
