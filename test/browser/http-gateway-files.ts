// Checks how a browser treats the objects of the HTTP gateway: it seeks in a video, and runs no
// page.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { type BrowserChecks, ensure } from "./browser-checks.ts";

/** Returns ten minutes of noise, which is too large for the browser to load at once. */
async function createVideo(): Promise<Uint8Array> {
  const directory = mkdtempSync(join(tmpdir(), "midge-video-"));
  const file = join(directory, "video.mp4");
  try {
    await Bun.$`ffmpeg -v error -f lavfi -i color=s=256x256:r=1:d=600,noise=alls=99:allf=t -preset ultrafast -g 5 -movflags faststart ${file}`;
    return await Bun.file(file).bytes();
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** The page must have a listed origin. */
export async function checkFiles(
  checks: BrowserChecks,
  page: Page,
  bucketUrl: string,
  token: string,
): Promise<void> {
  const upload = async (name: string, type: string, body: string | Uint8Array): Promise<string> => {
    const headers = { authorization: token, "content-type": type };
    const response = await fetch(`${bucketUrl}/${name}`, { method: "PUT", headers, body });
    ensure(response.ok, await response.text());
    return `${bucketUrl}/${name}?authorization=${token}`;
  };
  if (Bun.which("ffmpeg") === null) {
    process.stdout.write(
      "browser: no video tested: no ffmpeg here (Debian: apt-get install ffmpeg)\n",
    );
  } else {
    await checks.check("a video element seeks in a stored video", async () => {
      const url = await upload("video", "video/mp4", await createVideo());
      await page.setContent(`<video preload="metadata" src="${url}"></video>`);
      await page.waitForFunction("(window.video = document.querySelector('video')).readyState > 0");
      await Promise.all([
        page.waitForResponse((response) =>
          /^bytes [1-9]/.test(response.headers()["content-range"] ?? ""),
        ),
        page.evaluate("video.currentTime = 550"),
      ]);
      await page.waitForFunction(
        "!video.seeking && video.currentTime === 550 && video.readyState > 1",
      );
    });
  }
  await checks.check("a stored page is downloaded instead of shown", async () => {
    const url = await upload("page", "text/html", "<script>document.title = 'ran'</script>");
    await page.setContent(`<a href="${url}">open</a>`);
    await Promise.all([page.waitForEvent("download"), page.getByRole("link").click()]);
    ensure((await page.title()) !== "ran", "the stored script ran");
  });
}
