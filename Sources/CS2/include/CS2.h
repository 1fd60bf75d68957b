// Google's S2 geometry, as far as Swift needs it. Positions are in degrees, distances in radians.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

typedef struct {
    double longitude, latitude;
} cairn_position;

/// `low.longitude` is the larger one where the box lies over the date line.
typedef struct {
    cairn_position low, high;
} cairn_box;

/// Points, lines and polygons, or a cap. Once it is made, any number of threads may ask it.
typedef struct cairn_shape cairn_shape;

cairn_shape *cairn_shape_new(void);
void cairn_shape_free(cairn_shape *shape);

void cairn_shape_set_cap(cairn_shape *shape, cairn_position center, double radius);
void cairn_shape_add_point(cairn_shape *shape, cairn_position point);

/// Returns NULL, or what is wrong with the line. That text lasts as long as the shape.
const char *cairn_shape_add_line(cairn_shape *shape, const cairn_position *vertices, size_t count);

/// Takes the shell and then the holes, each without a closing vertex. A ring encloses the smaller of its two sides,
/// unless `is_oriented`: then that to its left. Returns what `cairn_shape_add_line` does.
const char *cairn_shape_add_polygon(
    cairn_shape *shape, const cairn_position *vertices, const size_t *ring_sizes, size_t ring_count, bool is_oriented);

/// Whether the point lies in the cap or in a polygon. Edges belong to them.
bool cairn_shape_contains_point(const cairn_shape *shape, cairn_position point);
/// Whether each part of `other` lies in the cap or in one of the polygons.
bool cairn_shape_contains(const cairn_shape *shape, const cairn_shape *other);
bool cairn_shape_intersects_point(const cairn_shape *shape, cairn_position point);
bool cairn_shape_intersects(const cairn_shape *shape, const cairn_shape *other);
double cairn_shape_distance(const cairn_shape *shape, cairn_position point);
cairn_box cairn_shape_bound(const cairn_shape *shape);

/// Writes the ids of cells that cover the shape, and returns how many. `capacity` has to be 6 at least.
size_t cairn_shape_cover(const cairn_shape *shape, int level_max, uint64_t *cells, size_t capacity);

uint64_t cairn_leaf_cell(cairn_position point);
double cairn_point_distance(cairn_position first, cairn_position second);
double cairn_box_distance(cairn_box box, cairn_position point);
double cairn_cell_distance(uint64_t cell, cairn_position point);
double cairn_cell_farthest_distance(uint64_t cell, cairn_position point);

#ifdef __cplusplus
}
#endif
