// Types into a client as a person might: runs of letters, some backspaces, and now and then a click elsewhere.

import { Random } from "./random.js";

const KEYS = [..."eeeettaaooiinnsshhrrdlcumwfgypb      ,.\nüß日🙂𝄞"];
const BACKSPACE_SHARE = 0.08;
const CLICK_SHARE = 0.02;
// How far a typist deletes back from a click.
const NEAR_UNITS = 40;

export class Typist {
  constructor(client, number) {
    this.client = client;
    this.random = new Random(number);
  }

  /** Returns the update of so many keystrokes, each a transaction of its own. */
  type(keystrokes) {
    return this.client.record(() => {
      for (let typed = 0; typed < keystrokes; typed++) {
        if (this.before === undefined || this.random.fraction() < CLICK_SHARE) this.click();
        if (this.before.length > 0 && this.random.fraction() < BACKSPACE_SHARE) {
          const units = this.before.pop().length;
          this.cursor -= units;
          this.client.splice(this.cursor, units, "");
        } else {
          const key = this.random.pick(KEYS);
          this.client.splice(this.cursor, 0, key);
          this.cursor += key.length;
          this.before.push(key);
        }
      }
    });
  }

  /** Others' edits move the text, so the next keystroke follows a click. */
  receive(bytes) {
    this.client.load(bytes);
    this.before = undefined;
  }

  click() {
    const text = this.client.text();
    const whole = (at) => (/[\udc00-\udfff]/.test(text.charAt(at)) ? at - 1 : at);
    this.cursor = whole(this.random.below(text.length + 1));
    this.before = [...text.slice(whole(Math.max(0, this.cursor - NEAR_UNITS)), this.cursor)];
  }
}
