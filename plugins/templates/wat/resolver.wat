;; The resolver `stock-count`, for a bucket with edits. Its documents look like this:
;;
;;     {"items": [{"id": "tea", "qty": 2}, {"id": "jam", "qty": 1}], "minimum": 5, "total": 3}
;;
;; The node merges concurrent saves by the layout, asks `resolve` about `minimum`, and lets `finish` compute the total.
;;
;; Invariant: `finish` leaves a finished document unchanged, and the order of the siblings never matters to `resolve`.
;;
;; By hand in the canonical ABI: a list or string is a pointer and a length, and a sibling is 40 bytes that begin
;; with its value. Answers are written to 16, the description to 1024, and texts lie from 2048 on. Arguments and
;; results follow at 4096; each call has an instance of its own, so that memory is never taken back.
(module
  (memory (export "cm32p2_memory") 2)
  (global $top (mut i32) (i32.const 4096))

  (func (export "cm32p2_initialize"))

  ;; The host places arguments with it.
  (func $realloc (export "cm32p2_realloc")
    (param $old i32) (param $had i32) (param $align i32) (param $want i32) (result i32)
    (local $place i32)
    (local.set $place (call $allocate (local.get $align) (local.get $want)))
    (memory.copy (local.get $place) (local.get $old) (local.get $had))
    (local.get $place))

  (func $allocate (param $align i32) (param $size i32) (result i32)
    (local $place i32) (local $pages i32)
    (local.set $place (i32.and
      (i32.add (global.get $top) (i32.sub (local.get $align) (i32.const 1)))
      (i32.sub (i32.const 0) (local.get $align))))
    (global.set $top (i32.add (local.get $place) (local.get $size)))
    (local.set $pages (i32.add (i32.shr_u (global.get $top) (i32.const 16)) (i32.const 1)))
    (if (i32.gt_u (local.get $pages) (memory.size))
      (then
        (if (i32.eq (i32.const -1) (memory.grow (i32.sub (local.get $pages) (memory.size))))
          (then unreachable)))) ;; Out of the memory that the server grants.
    (local.get $place))

  ;; A text of the data segments ends with a zero byte, so nobody has to count it.
  (func $put_text (param $record i32) (param $text i32)
    (local $end i32)
    (local.set $end (local.get $text))
    (block $ended
      (loop $next
        (br_if $ended (i32.eqz (i32.load8_u (local.get $end))))
        (local.set $end (i32.add (local.get $end) (i32.const 1)))
        (br $next)))
    (i32.store (local.get $record) (local.get $text))
    (i32.store offset=4 (local.get $record) (i32.sub (local.get $end) (local.get $text))))

  ;; Who the plugin is: name, version, laws, samples, extras; 36 bytes at 1024.
  (func (export "cm32p2|rejoin:plugin/about@1|describe") (result i32)
    (call $put_text (i32.const 1024) (i32.const 2048))
    (call $put_text (i32.const 1032) (i32.const 2176))
    (i32.store8 (i32.const 1040) (i32.const 7)) ;; commutative, associative, idempotent
    ;; One extra at 1064: `fields`, with the layout.
    (i32.store (i32.const 1052) (i32.const 1064))
    (i32.store (i32.const 1056) (i32.const 1))
    (call $put_text (i32.const 1064) (i32.const 2656))
    (call $put_text (i32.const 1072) (i32.const 3072))
    ;; One sample at 1088, with two siblings at 1152. The law check starts from them.
    (i32.store (i32.const 1044) (i32.const 1088))
    (i32.store (i32.const 1048) (i32.const 1))
    (call $put_text (i32.const 1088) (i32.const 2672))
    (i32.store (i32.const 1096) (i32.const 1152))
    (i32.store (i32.const 1100) (i32.const 2))
    (call $put_text (i32.const 1152) (i32.const 2688))
    (call $put_text (i32.const 1192) (i32.const 2720))
    (i32.const 1024))

  (func (export "cm32p2|rejoin:plugin/about@1|check-params") (param $params i32) (param $length i32) (result i32)
    (i32.store8 (i32.const 16) (i32.ne (local.get $length) (i32.const 0)))
    (call $put_text (i32.const 20) (i32.const 2240))
    (i32.const 16))

  ;; If two writers change `minimum`, the higher one wins. The node asks only about conflicts that the layout
  ;; leaves open, and takes only those fields from the answer.
  (func (export "cm32p2|rejoin:plugin/resolver@1|resolve")
    (param $key i32) (param $key-length i32) (param $siblings i32) (param $siblings-length i32)
    (param $extras i32) (param $extras-length i32) (param $params i32) (param $params-length i32)
    (result i32)
    (local $minimum i32) (local $highest i32) (local $start i32)
    (loop $each
      (local.set $minimum (call $quantity (call $find
        (call $read (i32.load (local.get $siblings)) (i32.load offset=4 (local.get $siblings)))
        (i32.const 2752))))
      (if (i32.gt_u (local.get $minimum) (i32.const 9999))
        (then (return (call $answer_text (i32.const 3) (i32.const 2400))))) ;; keep-siblings
      (if (i32.gt_u (local.get $minimum) (local.get $highest)) (then (local.set $highest (local.get $minimum))))
      (local.set $siblings (i32.add (local.get $siblings) (i32.const 40)))
      (br_if $each (local.tee $siblings-length (i32.sub (local.get $siblings-length) (i32.const 1)))))
    (local.set $start (global.get $top))
    (call $write_byte (i32.const 0x7b)) ;; {
    (call $write (i32.const 2752) (i32.const 10))
    (call $write_number (local.get $highest))
    (call $answer_object (local.get $start)))

  ;; Returns the document to store, or the reason for refusing the save.
  (func (export "cm32p2|rejoin:finisher/finisher@1|finish")
    (param $key i32) (param $key-length i32) (param $merged i32) (param $merged-length i32)
    (param $stored i32) (param $stored-length i32) (param $base i32) (param $base-length i32)
    (param $to i32) (param $to-length i32) (param $params i32) (param $params-length i32)
    (result i32)
    (local $item i32) (local $qty i32) (local $total i32) (local $field i32) (local $start i32)
    (local.set $merged (call $read (local.get $merged) (local.get $merged-length)))
    (local.set $item (call $first (call $find (local.get $merged) (i32.const 2608))))
    (block $counted
      (loop $each
        (br_if $counted (i32.eqz (local.get $item)))
        (local.set $qty (call $quantity (call $find (local.get $item) (i32.const 2624))))
        (if (i32.gt_u (local.get $qty) (i32.const 9999))
          (then (return (call $answer_text (i32.const 1) (i32.const 2528))))) ;; err
        (local.set $total (i32.add (local.get $total) (local.get $qty)))
        (local.set $item (call $next (local.get $item)))
        (br $each)))

    ;; The result has all other fields, and then the new total.
    (local.set $start (global.get $top))
    (call $write_byte (i32.const 0x7b)) ;; {
    (local.set $field (call $first (local.get $merged)))
    (block $copied
      (loop $each
        (br_if $copied (i32.eqz (local.get $field)))
        (if (i32.eqz (call $starts_with (local.get $field) (i32.const 2640)))
          (then
            (call $write (local.get $field) (i32.sub (call $end (local.get $field)) (local.get $field)))
            (call $write_byte (i32.const 0x2c)))) ;; ,
        (local.set $field (call $next (local.get $field)))
        (br $each)))
    (call $write (i32.const 2640) (i32.const 8))
    (call $write_number (local.get $total))
    (call $answer_object (local.get $start)))

  (func $answer_text (param $tag i32) (param $text i32) (result i32)
    (i32.store8 (i32.const 16) (local.get $tag))
    (call $put_text (i32.const 20) (local.get $text))
    (i32.const 16))

  ;; Closes the object that has been written, and answers with it. The tag 0 means both `merged` and `ok`.
  (func $answer_object (param $start i32) (result i32)
    (call $write_byte (i32.const 0x7d)) ;; }
    (i32.store8 (i32.const 16) (i32.const 0))
    (i32.store (i32.const 20) (local.get $start))
    (i32.store (i32.const 24) (i32.sub (global.get $top) (local.get $start)))
    (i32.const 16))

  ;; The whole number at this address. Anything else gives more than 9999.
  (func $quantity (param $at i32) (result i32)
    (local $end i32) (local $digit i32) (local $number i32)
    (if (i32.eqz (local.get $at)) (then (return (i32.const -1))))
    (local.set $end (call $end (local.get $at)))
    (loop $each
      (local.set $digit (i32.sub (i32.load8_u (local.get $at)) (i32.const 0x30)))
      (if (i32.or (i32.gt_u (local.get $digit) (i32.const 9)) (i32.gt_u (local.get $number) (i32.const 9999)))
        (then (return (i32.const -1))))
      (local.set $number (i32.add (i32.mul (local.get $number) (i32.const 10)) (local.get $digit)))
      (local.set $at (i32.add (local.get $at) (i32.const 1)))
      (br_if $each (i32.lt_u (local.get $at) (local.get $end))))
    (local.get $number))

  ;; ---- Reading JSON. The node's documents have no white space. Address 0 stands for "none". ----

  ;; A copy that ends with two zero bytes, so that a scan stops even in malformed JSON.
  (func $read (param $at i32) (param $length i32) (result i32)
    (local $copy i32)
    (local.set $copy (call $allocate (i32.const 1) (i32.add (local.get $length) (i32.const 2))))
    (memory.copy (local.get $copy) (local.get $at) (local.get $length))
    (local.get $copy))

  ;; The first field of an object, or item of an array. With bit 5 set, [ and ] become { and }.
  (func $first (param $at i32) (result i32)
    (select (i32.add (local.get $at) (i32.const 1)) (i32.const 0)
      (i32.and
        (i32.eq (i32.or (i32.load8_u (local.get $at)) (i32.const 0x20)) (i32.const 0x7b))
        (i32.ne (i32.or (i32.load8_u offset=1 (local.get $at)) (i32.const 0x20)) (i32.const 0x7d)))))

  ;; The field or item after this one.
  (func $next (param $at i32) (result i32)
    (local.set $at (call $end (local.get $at)))
    (select (i32.add (local.get $at) (i32.const 1)) (i32.const 0)
      (i32.eq (i32.load8_u (local.get $at)) (i32.const 0x2c))))

  ;; The comma or closing bracket that ends a field or item.
  (func $end (param $at i32) (result i32)
    (local $byte i32) (local $depth i32) (local $in-string i32)
    (loop $each
      (local.set $byte (i32.load8_u (local.get $at)))
      (if (i32.eqz (local.get $byte)) (then (return (local.get $at))))
      (local.set $in-string (i32.xor (local.get $in-string) (i32.eq (local.get $byte) (i32.const 0x22))))
      (if (i32.eqz (local.get $in-string))
        (then
          (local.set $depth (i32.add (local.get $depth) (i32.sub
            (i32.eq (i32.or (local.get $byte) (i32.const 0x20)) (i32.const 0x7b))
            (i32.eq (i32.or (local.get $byte) (i32.const 0x20)) (i32.const 0x7d)))))
          (if (i32.lt_s (local.get $depth) (i32.eq (local.get $byte) (i32.const 0x2c)))
            (then (return (local.get $at))))))
      ;; A backslash takes the next byte with it.
      (local.set $at (i32.add (local.get $at)
        (select (i32.const 2) (i32.const 1) (i32.eq (local.get $byte) (i32.const 0x5c)))))
      (br $each))
    (unreachable))

  ;; The value of an object's field. The name has its quotes and colon.
  (func $find (param $object i32) (param $name i32) (result i32)
    (local $field i32) (local $value i32)
    (local.set $field (call $first (local.get $object)))
    (loop $each
      (if (local.get $field)
        (then
          (local.set $value (call $starts_with (local.get $field) (local.get $name)))
          (local.set $field (call $next (local.get $field)))
          (br_if $each (i32.eqz (local.get $value))))))
    (local.get $value))

  ;; What follows the text, if it is at this address.
  (func $starts_with (param $at i32) (param $text i32) (result i32)
    (loop $each
      (if (i32.ne (i32.load8_u (local.get $at)) (i32.load8_u (local.get $text))) (then (return (i32.const 0))))
      (local.set $at (i32.add (local.get $at) (i32.const 1)))
      (local.set $text (i32.add (local.get $text) (i32.const 1)))
      (br_if $each (i32.load8_u (local.get $text))))
    (local.get $at))

  ;; ---- Writing. Allocations of single bytes follow each other without gaps. ----

  (func $write (param $at i32) (param $length i32)
    (memory.copy (call $allocate (i32.const 1) (local.get $length)) (local.get $at) (local.get $length)))

  (func $write_byte (param $byte i32)
    (i32.store8 (call $allocate (i32.const 1) (i32.const 1)) (local.get $byte)))

  (func $write_number (param $number i32)
    (if (i32.ge_u (local.get $number) (i32.const 10))
      (then (call $write_number (i32.div_u (local.get $number) (i32.const 10)))))
    (call $write_byte (i32.add (i32.const 0x30) (i32.rem_u (local.get $number) (i32.const 10)))))

  ;; Texts have room up to the next number, less one byte.
  (data (i32.const 2048) "stock-count")
  (data (i32.const 2176) "0.1.0")
  (data (i32.const 2240) "stock-count takes no params; bind the bucket with empty params")
  (data (i32.const 2400) "stock-count merges only a minimum from 0 to 9999")
  (data (i32.const 2528) "each item needs a qty, a whole number from 0 to 9999")
  (data (i32.const 2608) "\"items\":")
  (data (i32.const 2624) "\"qty\":")
  (data (i32.const 2640) "\"total\":")
  (data (i32.const 2656) "fields")
  (data (i32.const 2672) "shop")
  (data (i32.const 2688) "{\"minimum\":12}")
  (data (i32.const 2720) "{\"minimum\":5}")
  (data (i32.const 2752) "\"minimum\":")
  ;; Items are matched by `id`, and changes of a `qty` add up. Under `latest` and `whole`, the later save wins.
  (data (i32.const 3072)
    "{\"fields\": {"
    "  \"items\": {\"by\": \"id\", \"items\": {\"fields\": {\"qty\": \"sum\"}, \"others\": \"latest\"}},"
    "  \"minimum\": \"single\","
    "  \"total\": \"whole\""
    "}, \"others\": \"latest\"}"))
